"""The errors that commands report, in their own module so that importing them loads neither numpy nor pydantic."""


class SessionError(RuntimeError):
    """The session cannot be found, read or started. The message says what to do."""


class ConfigError(ValueError):
    """A setting is invalid; the message names the setting, its value and what is allowed."""
