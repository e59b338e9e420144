"""The documentation agrees with the tree: its links, its index, and the files, crates and packages that it names.

Input: all Markdown pages tracked by git; no process runs.
"""

import re
import subprocess
import tomllib
from pathlib import Path

import pytest
from generate_reference import outdated

ROOT = Path(__file__).parents[2]
TRACKED = subprocess.run(
    ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
    cwd=ROOT,
    check=True,
    capture_output=True,
    text=True,
).stdout.splitlines()
PAGES = [name for name in TRACKED if name.endswith(".md")]
ARCHITECTURE = (ROOT / "docs/architecture.md").read_text(encoding="utf-8")


@pytest.mark.parametrize("page", PAGES)
def test_links_lead_somewhere(page: str) -> None:
    text = re.sub(r"```.*?```", "", (ROOT / page).read_text(encoding="utf-8"), flags=re.DOTALL)
    for target, anchor in re.findall(r"\]\(([^)#\s]*)#?([^)\s]*)\)", text):
        if "://" not in target:
            file = (ROOT / page).parent / target if target else ROOT / page
            assert file.exists(), target
            assert not anchor or anchor in anchors(file), f"{target}#{anchor}"


def anchors(page):
    headings = re.findall(r"^#+ (.*)$", page.read_text(encoding="utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def linked_from(page):
    targets = re.findall(r"\]\(([^)#\s]+)", page.read_text(encoding="utf-8"))
    return {(page.parent / target).resolve() for target in targets}


def test_the_index_lists_every_page():
    docs = (ROOT / "docs").resolve()
    listed = linked_from(docs / "README.md") | {docs / "README.md"}
    # A reference of several pages has an index of its own.
    parts = {one for page in listed if page.match("reference/*.md") for one in linked_from(page)}
    listed |= {one for one in parts if one.match("reference/*/*.md")}
    listed |= {page for folder in listed if folder.is_dir() for page in folder.glob("*.md")}
    assert not set(docs.rglob("*.md")) - listed


@pytest.mark.parametrize("page", [page for page in PAGES if page != "CHANGELOG.md"])
def test_named_source_files_exist(page):
    named = re.findall(r"`([\w/.-]+\.(?:rs|py))`", (ROOT / page).read_text(encoding="utf-8"))
    assert not [name for name in named if not any(f"/{one}".endswith(f"/{name}") for one in TRACKED)]


def test_the_architecture_has_each_crate_with_its_dependencies():
    rows = re.findall(r"^\| `(sequencer-\w+)` \|.*\|(.*)\|$", ARCHITECTURE, re.MULTILINE)
    described = {crate: {f"sequencer-{one}" for one in re.findall(r"`(\w+)`", cell)} for crate, cell in rows}
    manifests = {
        path.parent.name: tomllib.loads(path.read_text(encoding="utf-8"))
        for path in ROOT.glob("node/crates/*/Cargo.toml")
    }
    assert described == {
        crate: manifests.keys() & manifest.get("dependencies", {}) for crate, manifest in manifests.items()
    }


def test_the_architecture_has_each_package():
    source = ROOT / "node/python/sequencer"
    public = [*(path.parent for path in source.glob("[a-z]*/__init__.py")), *source.glob("[a-z]*.py")]
    assert set(re.findall(r"`sequencer\.([a-z]\w+)`", ARCHITECTURE)) == {path.stem for path in public}


def test_generated_files_are_current() -> None:
    assert not [path.name for path in outdated()], "run `make gen`"
