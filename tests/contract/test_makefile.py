"""Stable make targets: every target named in the documentation exists, and `make help` explains the stable ones.

Input: the output of `make help`, and all Markdown pages; nothing is built.
"""

import os
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
STABLE = {
    "help",
    "setup",
    "build",
    "check",
    "fix",
    "gen",
    "unit",
    "test-more",
    "test",
    "sim",
    "sim-mutations",
    "soak",
    "run",
    "demo",
    "cluster",
    "demo-down",
    "e2e",
    "story",
    "bench",
    "bench-core",
}


def make(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run make in the repository for targets without a build, separate from any make that runs this suite."""
    environment = {name: value for name, value in os.environ.items() if name not in {"MAKEFLAGS", "MFLAGS"}}
    return subprocess.run(
        ["make", "--no-print-directory", *arguments],
        cwd=ROOT,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )


def explained() -> set[str]:
    """Return the targets that `make help` explains."""
    return set(re.findall(r"^  ([a-z0-9-]+) +\S", make("help").stdout, re.MULTILINE))


def test_help_explains_the_stable_targets() -> None:
    assert explained() >= STABLE


def test_documents_name_targets_that_exist() -> None:
    pages = [page for folder in (ROOT, ROOT / "docs", ROOT / "e2e") for page in folder.glob("*.md")]
    pages += (ROOT / "docs").glob("*/*.md")
    known = explained()
    for page in pages:
        # Even parts are text, odd parts are code blocks.
        parts = page.read_text(encoding="utf-8").split("```")
        named = set(re.findall(r"`make ([a-z][a-z0-9-]*)", "\n".join(parts[::2])))
        named |= set(re.findall(r"^make ([a-z][a-z0-9-]*)", "\n".join(parts[1::2]), re.MULTILINE))
        assert named <= known, page
