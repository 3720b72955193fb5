"""The connection between a program's collector and its monitors."""
