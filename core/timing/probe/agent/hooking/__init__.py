"""The parts of a hook that depend on the interpreter, and know nothing of cycles and stages."""
