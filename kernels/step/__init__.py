"""The arithmetic of one trading step, as one kernel per stage.

Between two cycles the processor's caches go cold, and then each numpy call costs several microseconds, however small
its arrays. Each kernel is a plain loop that fills the arrays it is given. Until it is compiled, Python runs the same
loop with the same results: all arithmetic is float64, in the order in which it is written.
"""
