"""The benchmarks of `tradetui bench`, each compared with a baseline or another library."""
