"""The client and the measurements of `bench.fix`."""
