"""Predicts what a speed-up would gain, by replaying recorded cycles with some of their work shortened."""
