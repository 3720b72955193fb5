"""The panels that open the first screen: the bottleneck, and the effect of the last key."""
