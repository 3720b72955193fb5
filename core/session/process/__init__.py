"""What any process needs: its environment, its console, its scheduling and its termination."""
