"""`make docs` on a small repository: its navigation, its links, and its failures. Sphinx and git are real."""

import re
import subprocess
import sys

import pytest

from e2e.cluster.cache import REPOSITORY

FILES = {
    "README.md": "# Home\n\n[All pages](docs/README.md)\n",
    "docs/README.md": """# Documentation

## Start

| page | content |
| --- | --- |
| [First steps](guides/first.md) | before [the commands](reference/commands.md) |

## Reference

- [Commands](reference/commands.md)
- [Decisions](decisions/)
""",
    "docs/guides/first.md": """# First

Pass --flag to [`run`](../reference/commands/run.md#the---flag-of-a_b) for 5
% more, as [the example](../../examples/shop) does.
""",
    "docs/reference/commands.md": "# Commands\n\n[run](commands/run.md), [stop](commands/stop.md)\n",
    "docs/reference/commands/run.md": "# run\n\n## The `--flag` of `a_b`\n\nIt is about quorums.\n",
    "docs/reference/commands/stop.md": f"# stop\n\n```text\n{'─' * 89}\n```\n\n```text\n{'─' * 88}\n```\n",
    "docs/decisions/0001-one.md": "# 0001: One\n",
    "examples/shop/shop.py": "PRICE = 5\n",
}


def build(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    subprocess.run(["git", "init", "--quiet"], cwd=folder, check=True)
    command = [sys.executable, "-m", "scripts.site", "--repository", folder]
    return subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("repository")
    done = build(folder, FILES)
    assert done.returncode == 0, done.stderr
    return folder / ".cache/site"


def test_the_navigation_follows_the_contents(site):
    entries = re.findall(r"toctree-l(\d)[^>]*><a [^>]*>([^<]+)", (site / "README.html").read_text())
    assert [" " * (int(level) - 1) + title for level, title in entries] == [
        "Start",
        " First steps",
        "Reference",
        " Commands",
        "  run",
        "  stop",
        " Decisions",
        "  0001: One",
        "All pages",
    ]


def test_a_page_keeps_its_text_and_its_links_stay_within_the_site(site):
    first = (site / "docs/guides/first.html").read_text()
    assert "Pass --flag" in first and "% more" in first
    (anchor,) = re.findall(r'commands/run\.html#([^"]+)', first)
    assert f'id="{anchor}"' in (site / "docs/reference/commands/run.html").read_text()
    assert 'href="../../examples/shop/README.html"' in first
    (download,) = re.findall(r'href="(\S+/shop\.py)"', (site / "examples/shop/README.html").read_text())
    assert (site / "examples/shop" / download).read_text() == "PRICE = 5\n"
    assert "quorum" in (site / "searchindex.js").read_text()
    assert "var Scorer" in (site / "_static/language_data.js").read_text()


def test_only_a_diagram_that_would_be_cut_off_gets_a_smaller_font(site):
    page = (site / "docs/reference/commands/stop.html").read_text()
    assert re.findall(r"wide-diagram[^─]*(─+)", page) == ["─" * 89]


def test_each_kind_of_broken_link_fails_with_its_place(tmp_path):
    links = [
        "[page](missing.md)",
        "[anchor](../reference/commands.md#missing)",
        "[own anchor](#missing)",
        "[file](../../examples/shop/missing.py)",
        "[folder](../../examples/missing/)",
        "![image](missing.png)",
    ]
    done = build(tmp_path, FILES | {"docs/guides/first.md": "\n\n".join(["# First", *links])})
    assert done.returncode == 1
    lines = re.findall(r"^docs/guides/first\.md:(\d+):.*missing", done.stderr, re.MULTILINE)
    assert sorted(map(int, lines)) == [3, 5, 7, 9, 11, 13], done.stderr
    assert not (tmp_path / ".cache/site").exists()
