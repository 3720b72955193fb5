"""A node's side of membership changes: following the roster, confirming a first start, and fetching history."""
