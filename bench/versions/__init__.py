"""The service, the client and the measurements of `bench.switches`."""
