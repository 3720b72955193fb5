"""The kind of gateway simulation in which stop orders rest at the exchange. Start reading at `scenario`."""
