"""Copies the pages for Sphinx, with all that they link to, and adds the navigation.

1. Each section of docs/README.md that links to pages becomes a chapter, with those pages in their order.
2. Any other page in docs/ stands below the page of a chapter that links to most pages of its folder.
3. A linked folder is shown by its README.md, or else by a list of its files.

Lines are only added at the end of a page, so Sphinx reports the line numbers of the original.
"""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt

HOME, CONTENTS = Path("README.md"), Path("docs/README.md")
_MARKDOWN = MarkdownIt("commonmark").enable("table")
_NOT_SEARCHED = "---\nnosearch: true\n---\n"

Entries = dict[Path, str]
"""Pages in the navigation, each with its title there; empty for the page's own title."""


class Link(NamedTuple):
    """A link or an image that points into the repository."""

    written: str
    """The path as the page has it."""
    target: Path
    """The path in the repository."""
    text: str
    is_leading: bool
    """Whether it begins its cell, item or paragraph."""


def write_sources(repository: Path, folder: Path) -> None:
    """Write the sources of the site into a folder. A broken link stays as it is, for Sphinx to report."""
    pages, attachments = _collect(repository)
    chapters = dict(_chapters(pages))
    below = _navigation(pages, chapters)
    for file in (*pages, *chapters, *attachments):
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
    for page, text in (pages | chapters).items():
        (folder / page).write_text(text + _toctree(below.get(page, {})), "utf-8")
    for file in attachments:
        shutil.copy(repository / file, folder / file)


def _collect(repository: Path) -> tuple[dict[Path, str], set[Path]]:
    """Return the text of the manual's pages and of all pages that they reach, and the other files that they link to."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.check_output(listing, cwd=repository, text=True).split("\0")
    files = {Path(name) for name in names if (repository / name).is_file()}
    folders = {parent for file in files for parent in file.parents}
    pages: dict[Path, str] = {}
    attachments = set()
    pending = [HOME, *(file for file in files if file.suffix == ".md" and CONTENTS.parent in file.parents)]
    while pending:
        if (page := pending.pop()) in pages:
            continue
        text = (repository / page).read_text("utf-8") if page in files else _listing(repository, page, files)
        for link in _links(page, text):
            if link.target in folders:
                text = text.replace(f"]({link.written})", f"]({link.written.rstrip('/')}/README.md)")
                pending.append(link.target / "README.md")
            elif link.target in files and link.target.suffix == ".md":
                pending.append(link.target)
            elif link.target in files:
                attachments.add(link.target)
        pages[page] = text
    return dict(sorted(pages.items())), attachments


def _listing(repository: Path, page: Path, files: set[Path]) -> str:
    """Return a page that lists the files in its folder: pages by their titles, and others by their names."""
    items = []
    for file in sorted(one for one in files if page.parent in one.parents):
        name = file.relative_to(page.parent)
        heading = file.suffix == ".md" and re.search(r"^# (.+)", (repository / file).read_text("utf-8"), re.M)
        items.append(f"- [{heading[1] if heading else f'`{name}`'}](<{name}>)\n")
    title = page.parent.name.capitalize() if CONTENTS.parent in page.parents else page.parent
    return f"{_NOT_SEARCHED}# {title}\n\n{''.join(items)}"


@cache
def _links(page: Path, text: str) -> list[Link]:
    found = []
    for block in _MARKDOWN.parse(text):
        tokens = block.children or []
        for index, token in enumerate(tokens):
            address = urlsplit(str(token.attrs.get("href") or token.attrs.get("src") or ""))
            if address.path and not address.scheme and not address.netloc:
                path, rest = unquote(address.path), tokens[index:]
                end = next((at for at, one in enumerate(rest) if one.type == "link_close"), 0)
                words = "".join(" " if one.type == "softbreak" else one.content for one in rest[:end])
                found.append(Link(path, Path(os.path.normpath(page.parent / path)), words, index == 0))
    return found


def _chapters(pages: Mapping[Path, str]) -> Iterator[tuple[Path, str]]:
    """Yield each section of the contents as a page beside them."""
    for section in re.split(r"^## ", pages[CONTENTS], flags=re.M)[1:]:
        words = re.findall(r"\w+", section.partition("\n")[0].lower())
        text = re.sub(r"^#(?=##+ )", "", section, flags=re.M).replace("](#", "](README.md#")
        if any(link.target in pages for link in _links(CONTENTS, text)):
            yield CONTENTS.with_name(f"chapter-{'-'.join(words)}.md"), f"{_NOT_SEARCHED}# {text}"


def _navigation(pages: Mapping[Path, str], chapters: Mapping[Path, str]) -> dict[Path, Entries]:
    """Return the entries below each page. No page has two places."""
    links = [(chapter, link) for chapter, text in chapters.items() for link in _links(chapter, text)]
    links = [(chapter, link) for chapter, link in links if link.target in pages.keys() - {HOME, CONTENTS}]
    places: dict[Path, tuple[Path, Link]] = {}
    # A page that one chapter lists and another one mentions belongs to the former.
    for chapter, link in sorted(links, key=lambda one: not one[1].is_leading):
        places.setdefault(link.target, (chapter, link))
    below: dict[Path, Entries] = {HOME: dict.fromkeys(chapters, "") | {CONTENTS: "All pages"}}
    for chapter, link in links:
        if places[link.target] == (chapter, link):
            below.setdefault(chapter, {})[link.target] = link.text if link.is_leading else ""
    targets = {page: {link.target for link in _links(page, pages[page])} for page in places}
    for page in pages:
        if CONTENTS.parent in page.parents and page not in places and page != CONTENTS:
            siblings = {one for one in pages if one.parent == page.parent} - places.keys()
            counts = {one: len(targets[one] & siblings) for one in places if page in targets[one]}
            below.setdefault(max(counts, key=counts.__getitem__, default=CONTENTS), {})[page] = ""
    return below


def _toctree(entries: Entries) -> str:
    lines = "".join(f"{title} </{page}>\n" if title else f"/{page}\n" for page, title in entries.items())
    return f"\n\n```{{toctree}}\n:hidden:\n\n{lines}```\n" if lines else ""
