"""The systems and the load of `bench.http`."""
