"""Gateway failover. The log appoints one gateway process at a time to trade; each appointment is a generation."""
