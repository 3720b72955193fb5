"""A month on one account: its prices, its owner, the incidents and their judge."""
