"""Real processes for tests: swarms, a browser, a Dask cluster and local servers."""
