"""Reads the session cases in `tests/data/fix/sessions.txt`, whose head explains the format, and writes their page.

`python -m support.fix.cases` rewrites the tables in docs/reference/fix-session.md.
"""

import itertools
import re
from dataclasses import dataclass, field
from pathlib import Path

from support.fix.wire import VERSIONS

ROOT = Path(__file__).parents[3]
DATA = ROOT / "tests" / "data" / "fix" / "sessions.txt"
PAGE = ROOT / "docs" / "reference" / "fix-session.md"
OURS, THEIRS = "ours", "theirs"
_MARK = "<!-- `make gen` writes the rest of this page from tests/data/fix/sessions.txt. -->\n"
_SHORT = {version.split(".", 1)[1]: version for version in VERSIONS}


@dataclass
class Case:
    """One case.

    Attributes:
        action: What the counterparty does.
        result: What our gateway does.
        theirs: What QuickFIX/J does instead; empty if it does the same.
        why: The reason for the difference.
        lines: The lines of the script, each with the acceptors and versions to which it is limited.
    """

    section: str
    action: str
    result: str = ""
    theirs: str = ""
    why: str = ""
    versions: tuple[str, ...] = VERSIONS
    options: tuple[str, ...] = ()
    lines: list[tuple[frozenset[str], str]] = field(default_factory=list)

    def script(self, acceptor: str, version: str) -> list[str]:
        """Return the lines for one acceptor and one version."""
        return [
            line
            for limits, line in self.lines
            if acceptor in (limits & {OURS, THEIRS} or {acceptor})
            and version in (limits - {OURS, THEIRS} or {version})
        ]


def read_cases() -> list[Case]:
    """Return all cases in their order."""
    cases, section = [], ""
    for line in filter(None, map(str.strip, DATA.read_text(encoding="utf-8").splitlines())):
        word, _, rest = line.partition(" ")
        match word:
            case "#":
                pass
            case "section:":
                section = rest
            case "case:":
                cases.append(Case(section, rest))
            case "result:" | "theirs:" | "why:":
                setattr(cases[-1], word[:-1], rest)
            case "versions:":
                cases[-1].versions = tuple(_SHORT[short] for short in rest.split())
            case "options:":
                cases[-1].options = tuple(rest.split())
            case _:
                limits, step = re.fullmatch(r"(?:\[(.+?)\] +)?(.+)", line).groups("")
                known = {OURS: OURS, THEIRS: THEIRS, **_SHORT}
                cases[-1].lines.append((frozenset(known[limit] for limit in limits.split()), step))
    return cases


def render_page() -> str:
    """Return the page, with its tables made from the cases."""
    cases = read_cases()
    lines = [PAGE.read_text(encoding="utf-8").partition(_MARK)[0] + _MARK.strip()]
    different = [case for case in cases if case.theirs]
    for section, members in itertools.groupby(cases, lambda case: case.section):
        lines += ["", f"## {section}", "", "| the counterparty | the gateway |", "| --- | --- |"]
        for case in members:
            only = "" if case.versions == VERSIONS else f" ({', '.join(case.versions)})"
            note = f" ([{different.index(case) + 1}](#differences-from-quickfixj))" if case.theirs else ""
            lines.append(f"| {case.action}{only} | {case.result}{note} |")
    lines += ["", "## Differences from QuickFIX/J", ""]
    lines += [
        f"The acceptors agree in {len(cases) - len(different)} of {len(cases)} cases. These are the others.",
        "",
    ]
    lines += ["| | the counterparty | QuickFIX/J | reason for the difference |", "| --- | --- | --- | --- |"]
    lines += [
        f"| {number} | {it.action} | {it.theirs} | {it.why} |" for number, it in enumerate(different, 1)
    ]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    PAGE.write_text(render_page(), encoding="utf-8")
