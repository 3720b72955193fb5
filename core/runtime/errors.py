"""The error that commands report to the user. It has its own module, because importing `Session` loads numpy."""


class SessionError(RuntimeError):
    """The session cannot be found, read or started. The message says what to do."""
