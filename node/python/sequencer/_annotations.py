"""Reads the annotations of users' code. Python computes them on first use, which may fail.

Invariant: a type from here has no `type` alias in it, so an alias means the same as its value everywhere. Only one that
contains itself stays, and `msgspec` refuses that.
"""

import inspect
import operator
import sys
import typing
from annotationlib import Format, get_annotations
from collections import ChainMap
from collections.abc import Callable, Iterator, Mapping
from types import SimpleNamespace, get_original_bases
from typing import Annotated, Any, Literal, TypeAliasType, TypeVar, get_args, get_origin


def resolved(form: Any, bound: Mapping[Any, Any] = frozendict(), within: tuple[object, ...] = ()) -> Any:  # noqa: ANN401  # a type
    """Replace the aliases in a type by their values, and type variables by what they are `bound` to.

    Raises:
        NameError: A name in an alias cannot be resolved.
    """
    if isinstance(form, type):
        return form
    if isinstance(form, TypeVar):
        return bound.get(form, form)
    origin, given = get_origin(form), get_args(form)
    if origin is Literal:
        return form
    if origin is Annotated:
        inner = resolved(given[0], bound, within)
        return form if inner is given[0] else Annotated[inner, *given[1:]]
    arguments = tuple(resolved(one, bound, within) for one in given)
    if isinstance(alias := origin or form, TypeAliasType) and alias not in within:
        # The value may have names in quotes.
        holder = SimpleNamespace(__annotations__={"it": alias.__value__})
        module = sys.modules.get(alias.__module__ or "")
        value = typing.get_type_hints(holder, vars(module) if module else {}, include_extras=True)["it"]
        return resolved(value, _bind(alias.__type_params__, arguments), (*within, alias))
    if all(map(operator.is_, arguments, given, strict=True)):
        return form
    return origin[arguments[0] if len(arguments) == 1 else arguments]


def _bind(variables: tuple[Any, ...], arguments: tuple[Any, ...]) -> dict[Any, Any]:
    bound = dict(zip(variables, arguments, strict=False))
    for one in variables[len(arguments) :]:
        if one.has_default():
            bound[one] = resolved(one.__default__, bound)
    return bound


def class_hints(form: Any, *, include_extras: bool = False) -> dict[str, Any]:  # noqa: ANN401  # a type
    """Return the annotations of a class and its bases as types. The class may have arguments, as in `Box[int]`.

    Raises:
        NameError: A name cannot be resolved.
    """
    hints = typing.get_type_hints(get_origin(form) or form, include_extras=True)
    hints = {name: resolved(hint, variables_of(form, name)) for name, hint in hints.items()}
    return hints if include_extras else without_extras(hints)


def variables_of(form: Any, member: str) -> Mapping[Any, Any]:  # noqa: ANN401  # a type
    """Return the values of the type variables that an attribute or a method of a class may name."""
    return ChainMap(
        *(
            bound
            for cls, bound in _bounds(form)
            if bound and (member in vars(cls) or member in annotations_of(cls))
        )
    )


def _bounds(form: Any) -> Iterator[tuple[type, dict[Any, Any]]]:  # noqa: ANN401  # a type
    """Yield a class and its bases, each with the values of its type variables."""
    cls = get_origin(form) or form
    if isinstance(cls, type):
        yield cls, (bound := _bind(vars(cls).get("__parameters__", ()), get_args(form)))
        for base in get_original_bases(cls):
            if get_origin(base) not in (typing.Generic, typing.Protocol):
                yield from _bounds(resolved(base, bound))


def without_extras(hints: Mapping[str, Any], bound: Mapping[Any, Any] = frozendict()) -> dict[str, Any]:
    """Resolve the aliases in some types, and then remove `Annotated` at any depth."""
    return typing.get_type_hints(
        SimpleNamespace(__annotations__={name: resolved(one, bound) for name, one in hints.items()})
    )


def annotations_of(owner: Callable[..., object]) -> dict[str, object]:
    """Return the annotations of a function, or of a class without its bases.

    Names that exist only for type checkers are no error. They stay unresolved.
    """
    try:
        return get_annotations(owner)
    except NameError, AttributeError, TypeError:
        found = get_annotations(owner, format=Format.FORWARDREF)
        return {name: getattr(one, "__forward_arg__", one) for name, one in found.items()}


def signature_of(function: Callable[..., object]) -> inspect.Signature:
    """Return the parameters of a function. Its annotations are not computed, so they cannot fail."""
    return inspect.signature(function, annotation_format=Format.STRING)


def method_hints(method: Callable[..., object], bound: Mapping[Any, Any] = frozendict()) -> dict[str, Any]:
    """Return the annotations of a method as types, also if it hides a module, as in `def order(self, it: order.New)`.

    Raises:
        NameError: A name cannot be resolved.
    """
    try:
        get_annotations(method)
    except AttributeError, TypeError:
        # A name was found in the finished class, so look it up outside.
        texts = get_annotations(method, format=Format.STRING)
        plain = inspect.unwrap(method)
        cells = zip(
            plain.__annotate__.__code__.co_freevars, plain.__annotate__.__closure__ or (), strict=True
        )
        enclosing = {name: cell.cell_contents for name, cell in cells}
        hints = typing.get_type_hints(SimpleNamespace(__annotations__=texts), plain.__globals__, enclosing)
        return without_extras(hints, bound)
    return without_extras(typing.get_type_hints(method), bound)
