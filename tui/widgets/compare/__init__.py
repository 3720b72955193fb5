"""The panels of the compare screen: the table of results, the last experiment, and the stages that it changed."""
