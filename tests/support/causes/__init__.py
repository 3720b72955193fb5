"""Plants stalls of known cause in real processes, and scores the explanations."""
