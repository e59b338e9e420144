"""Settings of Sphinx."""

import re
from pathlib import Path
from typing import Any

from sphinx.application import Sphinx

project = html_title = "Sequencer"
root_doc = "README"
extensions = ["myst_parser"]

# A page reads as plain Markdown does: the same anchors, no markup of MyST's own, and `--flag` keeps its dashes.
myst_heading_anchors = 6
myst_disable_syntax = ["myst_block_break", "myst_line_comment", "myst_role", "myst_target"]
smartquotes = False
# A fragment of code need not be valid, and a linked page outside the manual is in no chapter.
suppress_warnings = ["misc.highlighting_failure", "toc.not_included"]
highlight_language = "text"

html_theme = "furo"
html_static_path = ["static"]
html_css_files = ["site.css"]
html_search_scorer = str(Path(__file__).with_name("scorer.js"))
templates_path = ["templates"]
html_additional_pages = {"index": "index.html"}
html_copy_source = html_show_copyright = html_use_index = False

_COLUMNS = 88


def setup(app: Sphinx) -> None:
    """Give diagrams that would be cut off a class, for which site.css has a smaller font."""

    def mark(_: Sphinx, page: Any) -> None:  # noqa: ANN401  # docutils has no annotations
        for block in page.findall(lambda node: node.tagname == "literal_block"):
            if re.search("[─│]|-->", text := block.astext()) and max(map(len, text.splitlines())) > _COLUMNS:
                block["classes"].append("wide-diagram")

    app.connect("doctree-read", mark)
