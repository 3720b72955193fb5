"""Byzantine consensus based on Simplex: messages and times in, effects out."""
