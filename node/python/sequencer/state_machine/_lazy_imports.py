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
                    import_module(name)
                except ModuleNotFoundError as error:
                    # `lazy from rates import fee` also lists `rates.fee`, which need not be a module.
                    if error.name != name:
                        raise


def _is_of_project(top: str) -> bool:
    if top not in sys.stdlib_module_names:
        with contextlib.suppress(ImportError, ValueError):
            if (spec := find_spec(top)) is not None:
                places = spec.submodule_search_locations or [str(spec.origin)] * spec.has_location
                return any(is_own(Path(place)) for place in places)
    return False
