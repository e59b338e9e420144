"""Parts of the benchmark `ledger`."""
