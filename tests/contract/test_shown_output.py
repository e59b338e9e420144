"""No guide shows output that is unchecked by accident.

Input: the fenced blocks of the README and the guides. tests/process/docs compares them with the real output.
"""

import re
from collections import Counter

import pytest
from support.shown_output import PAGES, ROOT, blocks, difference, needs_guide

BLOCKS = [block for page in PAGES for block in blocks(page)]
ILLUSTRATIONS = {
    "docs/guides/canary.md": 1,
    "docs/guides/kubectl.md": 2,
    "docs/guides/roll-back.md": 1,
}
"""Number of blocks in each page that no test compares. All of them need Kubernetes."""
COMMAND = re.compile(r"(sequencer|kubectl|helm|docker|make|python3?|pip|export|source|curl|openssl)\b|#|--| ")


@pytest.mark.parametrize(
    ("shown", "real", "varies", "is_equal"),
    [
        ("a   b\n\nc", "a b\nc\n", (), True),
        ("a\nb", "b\na", (), False),
        ("a", "a\nb", (), False),
        ("a\nb", "a", (), False),
        ("a", "a b", (), False),
        ("...\nb\n...\nd", "b\nb\nc\nd", (), True),
        ("...\nb\n...", "a\nc", (), False),
        ("at 12: 120", "at 4096: 120", ("12",), True),
        ("at 12: 120", "at 12: 121", ("12",), False),
        ("at 12", "at none", ("12",), False),
        ("key='f3a'", "key='07b'", ("f3a",), True),
        ("p50 778 us, 1,988/s", "p50 1.2 ms, 20/s", ("numbers",), True),
        ("p50 778 us", "p50 -", ("numbers",), False),
    ],
)
def test_the_comparison(shown, real, varies, is_equal):
    assert (not difference(shown, real, varies)) == is_equal


def test_a_block_without_a_role_has_only_commands():
    assert {block.role for block in BLOCKS} <= {"", "output", "illustration", "diagram", "fragment"}
    unmarked = [
        block.place
        for block in BLOCKS
        if not block.role and block.language in {"", "text"}
        if not all(COMMAND.match(line) for line in block.text.splitlines() if line)
    ]
    assert not unmarked, "mark these blocks as CONTRIBUTING.md describes"


def test_a_test_compares_each_shown_output():
    files = [*(ROOT / "tests/process/docs").glob("*.py"), *(ROOT / "e2e").glob("test_*.py")]
    tests = "".join(path.read_text(encoding="utf-8") for path in files)
    followed = set(re.findall(r'with Guide\("(.*?)"', tests))
    assert not [block.place for block in BLOCKS if needs_guide(block) and block.page not in followed]
    python = [block for block in BLOCKS if block.language == "python" and block.role != "illustration"]
    assert not [block.place for block in python if block.output and not block.is_program]


def test_the_illustrations_are_listed():
    assert Counter(block.page for block in BLOCKS if block.role == "illustration") == ILLUSTRATIONS
