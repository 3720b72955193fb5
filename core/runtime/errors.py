"""`SessionError`, in its own module so that commands can import it without loading numpy."""


class SessionError(RuntimeError):
    """The session cannot be found, read or started. The message says what to do."""
