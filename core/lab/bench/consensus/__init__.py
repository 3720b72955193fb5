"""`tradetui bench consensus`: decisions per second and latency, against etcd and PySyncObj."""
