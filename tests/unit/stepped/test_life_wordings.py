"""Two oracles read a sentence. After a new wording, they would check nothing, so the recorded texts must have it."""

from pathlib import Path

import pytest
from life.operator.properties import QUORUM
from life.shell import SWITCHED


@pytest.mark.parametrize("pattern", [QUORUM, SWITCHED], ids=["quorum", "switch"])
def test_the_product_says_what_an_oracle_looks_for(pattern):
    texts = (one.read_text(encoding="utf-8") for one in Path(__file__).parents[2].rglob("test_*.txt"))
    assert any(pattern.search(text.replace("#", "1")) for text in texts)
