"""The code that `bench.requests` runs."""
