"""Hosts for tests: network namespaces with their own disks and clocks, on a network that leads nowhere else."""
