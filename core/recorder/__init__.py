"""The recorder process, which writes a session's recording and sends its alerts, and the replay of a recording."""

from net.former_names import forward

# Release 0.1 had `core.recorder` as a module; its names remain importable.
__getattr__ = forward("core.recorder.process")
