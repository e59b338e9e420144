"""A cluster and its services as processes on this host, for development, examples and benchmarks."""
