"""Parts of `bench.overload`."""
