"""The parts of a parameter search (`core.commands.backtest.grid`): its trials, their estimates, and its workers."""
