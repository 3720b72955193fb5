"""The estimates of an interleaved experiment: ratios of means, and the time to the fill."""
