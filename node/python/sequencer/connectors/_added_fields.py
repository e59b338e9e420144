"""Settings that a connector has gained after its first release."""

import inspect


def inherits_field(config: object, base: type, name: str) -> bool:
    """Return whether a configuration has a field from `base`. One that a user's class declares has its own meaning."""
    owners = (one for one in type(config).__mro__ if name in inspect.get_annotations(one))
    return next(owners, None) is base
