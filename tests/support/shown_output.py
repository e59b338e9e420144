"""Compares the output that a page shows with the real output. CONTRIBUTING.md explains how a page marks its blocks."""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

from support.processes.dev_cluster import WAIT_S

ROOT = Path(__file__).parents[2]
PAGES = ["README.md", *sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs/guides").glob("*.md"))]

_PART = re.compile(r"^## ([^\n]*)$|^ *```([^\n]*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_NUMBER = r"\d[\d,]*(?:\.\d+)?(?: (?:ns|us|ms|s|B|KiB|MiB|GiB|TiB)\b)?"
_SEPARATOR = "-- the next block begins --"


class Block(NamedTuple):
    """A fenced block. The words behind its fence are: language, role, and `varies` with the parts that vary."""

    page: str
    line: int
    section: str
    language: str
    role: str
    varies: tuple[str, ...]
    text: str

    @property
    def place(self) -> str:
        """Page and line."""
        return f"{self.page}:{self.line}"

    @property
    def is_program(self) -> bool:
        """Whether it is Python that runs by itself. A block with a file name in its first line needs others."""
        return self.language == "python" and not self.role and not re.match(r"# \w+\.py\n", self.text)

    @property
    def commands(self) -> str:
        """The part that a shell runs."""
        if self.language == "console":
            return "".join(re.findall(r"^\$ (.*\n)", self.text, re.MULTILINE))
        return self.text if self.language == "sh" else ""

    @property
    def output(self) -> str:
        """The output that it shows. That of a program may have other lines between the comments behind `print`."""
        if self.language == "python":
            comments = re.findall(r"\bprint\(.*\)  # (.*)", self.text)
            return "\n...\n".join(["", *comments, ""]) if comments else ""
        if self.language == "console":
            return re.sub(r"^\$ .*\n", "", self.text, flags=re.MULTILINE)
        return self.text if self.role in {"output", "illustration"} else ""


def blocks(page: str, root: Path = ROOT) -> list[Block]:
    """Return the fenced blocks of a page."""
    text, section, found = (root / page).read_text(encoding="utf-8"), "", []
    for part in _PART.finditer(text):
        if part[1] is not None:
            section = part[1]
            continue
        head, _, varies = part[2].partition(" varies ")
        language, _, role = head.partition(" ")
        line = text.count("\n", 0, part.start()) + 1
        found.append(
            Block(page, line, section, language, role, tuple(shlex.split(varies)), textwrap.dedent(part[3]))
        )
    return found


def difference(shown: str, real: str, varies: tuple[str, ...] = ()) -> str:
    """Return the first shown line that the real output lacks at its place; empty if both agree.

    Spaces and empty lines do not count. A line `...` stands for any lines. A part in `varies` stands for any number if
    it is one, and otherwise for any word; `numbers` names all numbers, with their units.
    """
    parts = [_NUMBER if one == "numbers" else rf"(?<!\w){re.escape(one)}(?!\w)" for one in varies]
    varying = re.compile(f"({'|'.join(sorted(parts, key=lambda one: one == _NUMBER)) or '(?!)'})")
    lines = _lines(real)
    # Numbers of the real lines that the shown lines so far can account for.
    ends = {0}
    for line in _lines(shown):
        if line == "...":
            ends = set(range(min(ends), len(lines) + 1))
            continue
        pattern = "".join(
            (_NUMBER if re.fullmatch(_NUMBER, piece) else r"\S+") if index % 2 else re.escape(piece)
            for index, piece in enumerate(varying.split(line))
        )
        ends = {at + 1 for at in ends if at < len(lines) and re.fullmatch(pattern, lines[at])}
        if not ends:
            return f"the real output does not have this line here: {line}"
    return "" if len(lines) in ends else f"the page does not show this line: {lines[max(ends)]}"


def compare(block: Block, real: str) -> None:
    """Require that the real output is the one that a block shows."""
    fault = difference(block.output, real, block.varies)
    assert not fault, f"{block.place}: {fault}\nThe real output is:\n{real}"


class Guide:
    """A page whose commands a test runs. At the end of `with`, all its shown output must have been compared.

    The output of programs is not included, because test_guides.py compares it for all pages.
    """

    def __init__(self, page: str, shell: Callable[[str, Path, bytes, int], str] | None = None) -> None:
        """Read a page. `shell` runs its commands instead of `run_shell`."""
        self._blocks, self._shell = blocks(page), shell or run_shell
        self._open = {one for one in self._blocks if needs_guide(one)}

    def __enter__(self) -> "Guide":
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        assert error or not self._open, f"not compared: {sorted(one.place for one in self._open)}"

    def run(
        self,
        section: str,
        directory: Path,
        *,
        values: Mapping[str, object] | None = None,
        typed: bytes = b"",
        exit_code: int = 0,
    ) -> str:
        """Run the commands of a section in one shell, compare the output that it shows, and return all output.

        Args:
            section: Its heading; empty for the text before the first one.
            values: Replacements for the parts of commands that vary, such as addresses.
            typed: Standard input.
            exit_code: That of the last command; the shell ends at the first one that fails.
        """
        listed = [one for one in self._blocks if one.section == section and one.role != "illustration"]
        script = f"echo {_SEPARATOR}\n".join(one.commands for one in listed)
        assert any(one.commands for one in listed), f"no commands in {section!r}"
        for shown, real in (values or {}).items():
            assert shown in script, shown
            script = script.replace(shown, str(real))
        printed = self._shell(script, directory, typed, exit_code).split(f"{_SEPARATOR}\n")
        for index, one in enumerate(listed):
            if one in self._open:
                compare(one, printed[index if one.commands else index - 1])
                self._open.remove(one)
        return "".join(printed)

    def compare(self, section: str, real: str) -> None:
        """Compare the only shown output of a section with one that the test has produced in its own way."""
        (block,) = (one for one in self._open if one.section == section)
        compare(block, real)
        self._open.remove(block)


def needs_guide(block: Block) -> bool:
    """Return whether a block shows output of commands that a `Guide` must compare."""
    return bool(block.output) and block.language != "python" and block.role != "illustration"


def run_shell(
    script: str,
    directory: Path,
    typed: bytes = b"",
    exit_code: int = 0,
    *,
    variables: Mapping[str, str] | None = None,
    limit_s: float = 2 * WAIT_S,
) -> str:
    """Run commands, end the processes that they leave behind, and return their output.

    `limit_s` holds for each line, so that a long section needs no faster host than a short one.
    """
    paths = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
    # The output goes to a file: background processes of the commands would keep a pipe open.
    output = directory / "printed"
    lines, reached = os.pipe()
    with output.open("wb") as file, os.fdopen(reached, "wb"):
        shell = subprocess.Popen(
            ["bash", "-euc", f"trap 'echo $LINENO >&{reached}' DEBUG; {script}"],
            pass_fds=[reached],
            cwd=directory,
            stdin=subprocess.PIPE,
            stdout=file,
            stderr=subprocess.STDOUT,
            env={**os.environ, "PATH": paths, "COLUMNS": "200", **(variables or {})},
            start_new_session=True,
        )
    try:
        line = _follow(shell, typed, lines, limit_s)
    finally:
        # The nodes exit together with `sequencer dev`.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
        os.close(lines)
    printed = output.read_text(encoding="utf-8")
    command = script.splitlines()[line - 1 : line]
    assert shell.returncode == exit_code, (shell.returncode, command, printed, logs_in(directory))
    return printed


def _follow(shell: subprocess.Popen[bytes], typed: bytes, lines: int, limit_s: float) -> int:
    """Wait until the shell ends, or reaches no later line within the limit; return the last one that it has reached."""
    os.set_blocking(lines, False)
    line, reached_s = 0, time.monotonic()
    while shell.returncode is None and time.monotonic() - reached_s < limit_s:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.communicate(typed, 1)
        typed = b""
        with contextlib.suppress(BlockingIOError):
            if (latest := max(map(int, os.read(lines, 1 << 16).split()), default=0)) > line:
                line, reached_s = latest, time.monotonic()
    return line


def logs_in(directory: Path) -> str:
    """Return the log output of all processes."""
    return "\n".join(path.read_text(encoding="utf-8") for path in directory.glob("*.log"))


def _lines(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]
