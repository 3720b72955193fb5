"""Live market data: bars, quotes and order books from an exchange."""
