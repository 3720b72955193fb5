"""The replica: one log across protocols and epochs, with catch-up, checkpoints and an I/O shell."""
