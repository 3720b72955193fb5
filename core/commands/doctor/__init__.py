"""`tradetui doctor`: checks this machine, a live market, an exchange account, or the delivery of alerts."""

from net.former_names import forward

# Keep the names that releases 0.1 and 0.2 defined in this module importable.
__getattr__ = forward("core.commands.doctor.machine")
