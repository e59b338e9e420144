"""Commands whose output cannot be written, or cannot be encoded.

Input: real processes of `sequencer` whose standard output is a pipe without a reader, a full device, closed, or a
stream whose encoding lacks the euro sign. They read a log that the tests write; no node runs.
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, Any

import pytest
from sequencer.cli import log as log_command
from sequencer.cli.exits import ExitCode
from support.expected import expect
from support.logs.files import LogWriter

EXAMPLE = Path(__file__).parents[3] / "examples" / "exchange"
WAIT_S = 60.0
BUFFERED = {**os.environ, "PYTHONUNBUFFERED": ""}
NOTE = f"{log_command.NOTE}\n".encode()
PRICE = "5 € für Zoë"
LATIN_1 = {"PYTHONIOENCODING": "iso-8859-1"}
"""Equivalent of a locale such as en_US.ISO-8859-1, which few hosts have."""


@pytest.fixture(scope="module")
def log(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write a log larger than the buffer of a pipe, with a price in its first message."""
    directory = tmp_path_factory.mktemp("streams") / "node-1"
    writer = LogWriter(directory / "log")
    writer.new_term(1)
    writer.message(1, PRICE.encode())
    for sequence in range(2000):
        writer.message(sequence + 2, b"x" * 100)
    writer.write()
    return directory


@pytest.fixture
def unread() -> Iterator[int]:
    """Open a pipe whose reading end is closed."""
    reader, writer = os.pipe()
    os.close(reader)
    yield writer
    os.close(writer)


def run(
    *arguments: str | Path,
    stdout: int | IO[Any] = subprocess.PIPE,
    environment: Mapping[str, str] | None = None,
) -> subprocess.CompletedProcess[bytes]:
    """Run a command, and wait until it exits."""
    return subprocess.run(
        [sys.executable, "-m", "sequencer.cli", *map(str, arguments)],
        stdout=stdout,
        stderr=subprocess.PIPE,
        env={**BUFFERED, **(environment or {})},
        check=False,
        timeout=WAIT_S,
    )


@pytest.mark.parametrize(
    "arguments",
    [
        ["--help"],
        ["log", "dump", "--log"],
        ["log", "dump", "-o", "json", "--log"],
        ["log", "verify"],
        ["trace", "72", "--log"],
    ],
    ids=" ".join,
)
def test_a_reader_may_leave(arguments: list[str], log: Path, unread: int) -> None:
    result = run(*arguments, *([] if arguments == ["--help"] else [log]), stdout=unread)
    assert (result.returncode, result.stderr.replace(NOTE, b"")) == (ExitCode.OK, b"")


def test_a_reader_may_leave_a_process_without_buffers(log: Path, unread: int) -> None:
    result = run("log", "tail", "--log", log, stdout=unread, environment={"PYTHONUNBUFFERED": "1"})
    assert (result.returncode, result.stderr) == (ExitCode.OK, NOTE)


def test_a_reader_of_the_example_may_leave(unread: int) -> None:
    """The programs behind `sequencer dev --example`, and those that accompany them."""
    modules = [f"exchange.{name}" for name in ("serve", "run", "load", "audit", "opening")]
    processes = [
        subprocess.Popen(
            [sys.executable, "-m", module, "--help"],
            stdout=unread,
            stderr=subprocess.PIPE,
            cwd=EXAMPLE,
            env=BUFFERED,
        )
        for module in modules
    ]
    ended = [(process.communicate(timeout=WAIT_S)[1], process.returncode) for process in processes]
    assert dict(zip(modules, ended, strict=True)) == dict.fromkeys(modules, (b"", ExitCode.OK))


def test_a_failure_is_one_whoever_reads(tmp_path: Path, unread: int) -> None:
    result = run("log", "dump", "--log", tmp_path, stdout=unread)
    assert result.returncode == ExitCode.FAILED
    expect(result.stderr.decode())


def test_lost_diagnostics_do_not_matter(tmp_path: Path, unread: int) -> None:
    command = [sys.executable, "-m", "sequencer.cli", "log", "dump", "--log", str(tmp_path)]
    result = subprocess.run(command, stderr=unread, stdout=unread, check=False, timeout=WAIT_S)
    assert result.returncode == ExitCode.FAILED


def test_lost_output_is_a_failure(log: Path) -> None:
    with Path("/dev/full").open("wb") as full:
        result = run("log", "dump", "--log", log, stdout=full)
    assert result.returncode == ExitCode.FAILED
    expect(result.stderr.replace(NOTE, b"").decode())


def test_a_command_needs_no_standard_output(log: Path) -> None:
    command = f'exec "{sys.executable}" -m sequencer.cli log verify "{log}" >&-'
    result = subprocess.run(["sh", "-c", command], stderr=subprocess.PIPE, check=False, timeout=WAIT_S)
    assert (result.returncode, result.stderr) == (ExitCode.OK, b"")


def test_what_the_encoding_lacks_is_escaped(log: Path) -> None:
    result = run("log", "dump", "--log", log, "-n", "2", environment=LATIN_1)
    assert result.returncode == ExitCode.OK, result.stderr.decode()
    assert r"5 \u20ac für Zoë" in result.stdout.decode("iso-8859-1")


def test_json_is_utf_8_in_any_locale(log: Path) -> None:
    result = run("log", "dump", "--log", log, "-n", "2", "-o", "json", environment=LATIN_1)
    assert json.loads(result.stdout.splitlines()[1])["text"] == PRICE


def test_messages_about_errors_are_escaped_too(tmp_path: Path) -> None:
    result = run("log", "dump", "--log", tmp_path / "€", environment=LATIN_1)
    assert result.returncode == ExitCode.FAILED
    assert rb"\u20ac" in result.stderr


def test_a_closed_standard_input_is_named():
    command = f'exec "{sys.executable}" -m sequencer.cli publish - <&-'
    result = subprocess.run(["sh", "-c", command], stderr=subprocess.PIPE, check=False, timeout=WAIT_S)
    assert result.returncode == ExitCode.FAILED
    expect(result.stderr.decode())


def test_tracebacks_and_unhandled_log_records_are_escaped():
    code = (
        "import logging; from sequencer.cli.streams import protect_streams; protect_streams(); "
        "logging.getLogger('a').warning('\\x1b[2J'); raise ValueError('\\x1b[3J')"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, check=False, timeout=WAIT_S)
    lines = result.stderr.splitlines()
    assert (result.returncode, lines[0], lines[-1]) == (1, rb"\u001b[2J", rb"  ValueError: \u001b[3J")
