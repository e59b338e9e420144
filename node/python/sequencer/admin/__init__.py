"""Administration of a cluster and its services from Python. The command line calls this package."""
