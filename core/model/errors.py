"""The errors that commands report, in their own module so that importing them loads neither numpy nor pydantic."""


class SessionError(RuntimeError):
    """The session cannot be found, read or started. The message says what to do."""


class ConfigError(ValueError):
    """A setting is invalid; the message names the setting, its value and what is allowed."""


class NewerFormatError(Exception):
    """A later release wrote a file that carries money.

    This is no SessionError, so that code which carries on without a damaged file never carries on without this one.
    """
