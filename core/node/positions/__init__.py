"""What a node reports about positions: their prices and stops, closed trades, and events for triggered stops."""
