"""What a host of a swarm needs: keys and admission, requests from other hosts, health checks and systemd."""
