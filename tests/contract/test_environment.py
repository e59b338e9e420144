"""Hosts, the archiver and `sequencer.admin` reach time, threads and the network only through their `Environment`.

Input: the source of these packages. Otherwise a test could not run them step by step, with a clock that jumps.
"""

import ast
from pathlib import Path

import pytest
import sequencer

ROOT = Path(sequencer.__file__).parent
SOURCES = ("admin/**/*.py", "archiving/*.py", "hosting/*.py", "service/**/*.py", "gateway/_snapshots.py")
BANNED = {
    "environment.clock": "time datetime.datetime.now datetime.datetime.utcnow datetime.date.today",
    "environment.executor": "threading _thread queue multiprocessing subprocess asyncio.to_thread "
    "concurrent.futures.ThreadPoolExecutor concurrent.futures.ProcessPoolExecutor concurrent.futures.wait "
    "sequencer._system._threads concurrent.futures.as_completed",
    "environment.transport": "socket select http.client urllib.request sequencer._system._http "
    "sequencer._system._nearest_node sequencer._native.Client()",
    "environment.forks": "os.fork",
    "a value that the caller chooses": "secrets os.urandom random.random random.choice random.uniform",
}
"""Modules and names, by their replacement. A name with brackets may still appear in annotations."""
EXEMPT = {
    "hosting/_probes.py",
    "hosting/process_copies.py",
    "service/_trial/_canary_workers.py",
    "service/_sampler.py",
    "service/_process_figures.py",
}
"""The forks, which an environment without `forks` does not reach, the samples, which need the system's clock,
and the server of probes and metrics."""


def used_names(source):
    """Yield the line and the full name of everything that a module imports, reads from an import, or calls."""
    nodes, imported = list(ast.walk(ast.parse(source))), {}
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            for alias in node.names:
                imported[alias.asname or alias.name] = prefix + alias.name
                yield node.lineno, prefix + alias.name
    for node in nodes:
        if isinstance(node, ast.Attribute | ast.Call):
            is_call = isinstance(node, ast.Call)
            first, dot, rest = ast.unparse(node.func if is_call else node).partition(".")
            if first in imported:
                yield node.lineno, imported[first] + dot + rest + "()" * is_call


def violations(source):
    return {
        f"line {line}: use {instead} instead of {banned}"
        for line, name in used_names(source)
        for instead, names in BANNED.items()
        for banned in names.split()
        if name == banned or name.startswith(f"{banned}.")
    }


@pytest.mark.parametrize("pattern", SOURCES)
def test_the_operating_system_is_not_used_directly(pattern):
    paths = [path for path in ROOT.glob(pattern) if path.relative_to(ROOT).as_posix() not in EXEMPT]
    found = [f"{path.name}, {one}" for path in paths for one in violations(path.read_text(encoding="utf-8"))]
    assert paths and not found, "\n".join(sorted(found))


@pytest.mark.parametrize(
    ("source", "is_refused"),
    [
        ("import time", True),
        ("def f():\n    from threading import Thread", True),
        ("from datetime import datetime as moment\nmoment.now()", True),
        ("from concurrent import futures\nfutures.wait([])", True),
        ("from sequencer import _native\n_native.Client('c', [])", True),
        ("from sequencer._native import Client as NativeClient\nNativeClient('c', [])", True),
        ("from sequencer import _native\nclient: _native.Client", False),
        ("from concurrent.futures import Future\nenvironment.clock.time()", False),
    ],
)
def test_direct_uses_are_found_in_each_spelling(source, is_refused):
    assert bool(violations(source)) == is_refused
