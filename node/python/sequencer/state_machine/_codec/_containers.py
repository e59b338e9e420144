"""Saves `defaultdict`, `OrderedDict`, `Counter` and bounded deques as plain containers, and restores them.

A restored container gets its type, factory and `maxlen` from the value that `__init__` assigns. So a snapshot need not
describe a `defaultdict(int)` or a `deque(maxlen=3)`, and snapshots of earlier releases are restored correctly too.
"""

import types
from collections import Counter, OrderedDict, defaultdict, deque
from operator import is_
from typing import Any

from sequencer.state_machine.instances import NoFormError, look_up


def is_same_factory(one: object, other: object) -> bool:
    """Return whether two factories of a `defaultdict` have equal code.

    A lambda in `__init__` is a new object each time.
    """
    if isinstance(one, types.FunctionType) and isinstance(other, types.FunctionType):
        return one.__code__ is other.__code__
    return one is other


def content_of(found: Any, like: object) -> Any:  # noqa: ANN401  # any value
    """Convert a value to the form in which it is saved.

    Args:
        like: Value that `__init__` assigns to the attribute.

    Returns:
        The value itself, or a plain dict or deque if `restored` can recreate the container from it. None if `restored`
        would create something else.
    """
    cls = type(found)
    if cls is deque:
        if found.maxlen == (like.maxlen if type(like) is deque else None):
            return found if found.maxlen is None else deque(found)
        return None
    if cls is dict:
        return found if type(like) not in (defaultdict, OrderedDict, Counter) else None
    if cls not in (defaultdict, OrderedDict, Counter):
        return found
    is_same = type(like) is cls
    if cls is defaultdict:
        # If `is_same` is true, `like` is a defaultdict as well.
        is_same = is_same and is_same_factory(found.default_factory, like.default_factory)  # type: ignore[attr-defined]
    if cls is OrderedDict:
        # The keys are saved in insertion order, so the order of the `OrderedDict` must be the same.
        is_same = is_same and all(map(is_, dict.__iter__(found), found, strict=False))
    return dict(found) if is_same else None


def restored(content: Any, like: object) -> Any:  # noqa: ANN401  # any value
    """Convert a plain dict or deque to the container that `__init__` assigns."""
    if type(content) is dict:
        match like:
            case defaultdict():
                return defaultdict(like.default_factory, content)
            case OrderedDict():
                return OrderedDict(content)
            case Counter():
                return Counter(content)
    elif type(content) is deque and type(like) is deque and like.maxlen is not None:
        # Earlier releases lost `maxlen` at a restart. A deque that has outgrown it since then stays unbounded.
        return deque(content, like.maxlen) if len(content) <= like.maxlen else content
    return content


def factory_name(found: Any, like: object) -> str | None:  # noqa: ANN401  # a defaultdict
    """Return the name of a `defaultdict`'s factory; "" for the one that `__init__` sets, None for none."""
    factory = found.default_factory
    if factory is None:
        return None
    if isinstance(like, defaultdict) and is_same_factory(factory, like.default_factory):
        return ""
    name = f"{getattr(factory, '__module__', '')}:{getattr(factory, '__qualname__', '')}"
    if look_up(name) is not factory:
        raise NoFormError(
            f"the factory {factory!r} of a defaultdict cannot be restored by its name; use a type such as `int`, or a "
            "function at module level"
        )
    return name


def find_factory(name: str | None, like: object) -> Any:  # noqa: ANN401  # a callable
    if name is None:
        return None
    found = getattr(like, "default_factory", None) if name == "" else look_up(name)
    if not callable(found):
        raise NoFormError(f"the factory {name or 'from __init__'} of a defaultdict no longer exists")
    return found


def missing_value(like: object) -> object:
    """Return the default value of a `defaultdict` from `__init__` if its factory is a function; otherwise None."""
    factory = getattr(like, "default_factory", None)
    return factory() if isinstance(factory, types.FunctionType) else None
