"""The parts of a before/after verdict: ratios of mean times, the figures of the links, and the leading sentence."""
