"""Loads the modules of a project that its code has imported with `lazy`.

Digests of code, the linter and the guard see only loaded modules. And the first message that needed such a module would
run its top level inside a handler. Modules of libraries stay lazy.
"""

import contextlib
import sys
from collections.abc import Iterable
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

from sequencer._own_files import is_own


def load_lazy_imports(modules: Iterable[str]) -> None:
    """Import all that is pending in the packages of these modules, or outside of installed packages."""
    packages, tried = {name.partition(".")[0] for name in modules} - {"sequencer"}, set[str]()
    while pending := sorted(sys.lazy_modules - tried):
        tried.update(pending)
        for name in pending:
            if (top := name.partition(".")[0]) in packages or _is_of_project(top):
                try:
                    _load(name)
                except ModuleNotFoundError as error:
                    # An optional module may be missing. And `lazy from rates import fee` also lists `rates.fee`.
                    if not f"{name}.".startswith(f"{error.name}."):
                        raise


def _load(name: str) -> None:
    parent, _, last = name.rpartition(".")
    if parent and last in vars(package := import_module(parent)):
        # The name may be a lazy one of the package, which the import of a module of that name would replace.
        setattr(package, last, getattr(package, last))
    else:
        import_module(name)


def _is_of_project(top: str) -> bool:
    if top not in sys.stdlib_module_names:
        with contextlib.suppress(ImportError, ValueError):
            if (spec := find_spec(top)) is not None:
                places = spec.submodule_search_locations or [str(spec.origin)] * spec.has_location
                return any(is_own(Path(place)) for place in places)
    return False
