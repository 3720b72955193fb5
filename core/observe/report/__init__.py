"""Reports on finished sessions: where the time went, what each toggle gains, what to do next."""
