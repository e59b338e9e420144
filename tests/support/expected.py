"""Keeps the wording of outputs and errors out of the tests, so that a new wording changes no test.

A test asserts codes and values itself, and passes a text to `expect`. The texts of `test_x.py` are in `test_x.txt`
beside it. `pytest --record` writes them anew: read the diff before you commit it.
"""

import contextlib
import fcntl
import re
from collections import defaultdict
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[2]
_TEST, _NEXT = "=== ", "\n---\n"
_VARYING = {
    "TMP": re.compile(r"/[^\s:'\"`=]*pytest-of-[^/]+/pytest-\d+(/popen-gw\d+)?/[\w.-]*\w"),
    "ROOT": re.compile(re.escape(str(_ROOT))),
    "": re.compile(r" \([\w.<>-]+, line \d+(, and then [\w.<>-]+, line \d+)?\)|[«»]"),
    "ID": re.compile(r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b"),
}
_NUMBER = re.compile(r"\b(0x)?[0-9a-f]{8,}\b|\d+([,.]\d+)*( ?(ns|us|µs|ms|s|B|KiB|MiB|GiB|TiB)\b)?")
_running = None
"""The test that runs, and the texts that it has passed so far."""


def expect(text, *, numbers=False):
    """Compare a text, or the message of an exception, with the recorded one.

    Spaces, line breaks, temporary directories, UUIDs, the marks around values and the line at which a handler has
    failed do not count. Numbers and digests count only with `numbers`.
    """
    __tracebackhide__ = True
    text = str(text)
    for name, pattern in _VARYING.items():
        text = pattern.sub(name, text)
    lines = (text if numbers else _NUMBER.sub("#", text)).splitlines()
    text = "\n".join(f"  {' '.join(line.split())}" for line in lines if line.strip())
    assert text, "the text is empty"
    item, texts = _running
    texts.append(text)
    if not item.config.getoption("record"):
        recorded = "".join(_read(_file_of(item)).get(_name_of(item), [])[len(texts) - 1 : len(texts)])
        if recorded.split() != text.split():
            pytest.fail(
                f"Expected:\n{recorded or '  (nothing is recorded)'}\nFound:\n{text}\n"
                f"If the new text is right, run: pytest --record {item.path.relative_to(item.config.rootpath)}"
            )


@contextlib.contextmanager
def expect_error(kind, *, numbers=False):
    """Require an exception like `pytest.raises`, and pass its message to `expect`."""
    __tracebackhide__ = True
    with pytest.raises(kind) as raised:
        yield raised
    expect(raised.value, numbers=numbers)


def _file_of(item):
    return item.path.with_suffix(".txt")


def _name_of(item):
    return item.nodeid.partition("::")[2]


def _read(file):
    parts = re.split(f"^{_TEST}(.*)\n", file.read_text("utf-8"), flags=re.MULTILINE) if file.exists() else []
    return {name: texts.rstrip().split(_NEXT) for name, texts in zip(parts[1::2], parts[2::2], strict=True)}


@contextlib.contextmanager
def _rewriting(item):
    """Yield the recorded texts of a test's module, and write them back. Other workers wait meanwhile."""
    with item.path.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield (tests := _read(file := _file_of(item)))
        sections = [f"{_TEST}{name}\n{_NEXT.join(texts)}\n" for name, texts in sorted(tests.items()) if texts]
        if sections:
            file.write_text("\n".join(sections), "utf-8")
        else:
            file.unlink(missing_ok=True)


def pytest_addoption(parser):
    """Add `--record`."""
    parser.addoption("--record", action="store_true", help="write the expected texts of passing tests anew")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """With `--record`, delete the texts of tests that are gone. No filter has removed a test yet."""
    if config.getoption("record") and not any("::" in word for word in config.args):
        modules = defaultdict(list)
        for item in items:
            modules[item.path].append(item)
        for its in modules.values():
            with _rewriting(its[0]) as tests:
                for name in tests.keys() - map(_name_of, its):
                    del tests[name]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    """Collect the texts of a test. If it passes, record them, or require that none was left out."""
    global _running
    _running = item, (texts := [])
    try:
        result = yield
    finally:
        _running = None
    if item.config.getoption("record"):
        with _rewriting(item) as tests:
            tests[_name_of(item)] = texts
    elif len(texts) < len(_read(_file_of(item)).get(_name_of(item), ())):
        pytest.fail(f"{_file_of(item)} has more texts than the test has compared. Run it with --record.")
    return result
