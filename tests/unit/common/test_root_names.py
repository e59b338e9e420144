"""The names that applications import from `sequencer`, and the modules that this loads in a new process."""

import pkgutil
import subprocess
import sys

import pytest
import sequencer
from sequencer import client, errors, state_machine, testing, types


def loaded_by(statement):
    program = f"import sys; before = set(sys.modules); {statement}; print(*set(sys.modules) - before)"
    return set(subprocess.check_output([sys.executable, "-c", program], text=True).split())


@pytest.mark.parametrize("name", sequencer.__all__)
def test_a_name_is_that_of_its_subpackage(name):
    home = next(one for one in (state_machine, client, testing, errors, types) if hasattr(one, name))
    assert getattr(sequencer, name) is getattr(home, name)
    assert name in dir(sequencer)


def test_other_names_of_the_subpackages_are_not_exported():
    with pytest.raises(ImportError, match="cannot import name 'Kernel' from 'sequencer'"):
        from sequencer import Kernel  # noqa: F401


def test_the_package_alone_loads_no_subpackage_library_or_native_code():
    loaded = loaded_by("import sequencer")
    subpackages = {one.name for one in pkgutil.iter_modules(sequencer.__path__, "sequencer.") if one.ispkg}
    assert {one.partition(".")[0] for one in loaded} - sys.stdlib_module_names == {"sequencer"}
    assert not loaded & {*subpackages, "sequencer._native", "asyncio"}


def test_a_name_loads_no_more_than_its_subpackage():
    assert loaded_by("from sequencer import handles") == loaded_by("import sequencer.state_machine")
