"""The recorder process, which writes a session's recording and sends its alerts, and the replay of a recording."""
