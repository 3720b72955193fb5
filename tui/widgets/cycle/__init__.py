"""The panels of the cycle screen, and the selection that they share."""
