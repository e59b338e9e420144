"""The parts of `python -m bench connectors`: the connectors, the loops beside them, and an outage of their targets."""
