"""The machinery of `make life-fix`."""

from life.fix import search


def test_a_seed_repeats_its_history():
    first, second = (search.play(3, tells=True) for _ in range(2))
    assert not first.broken, f"{first.story}\n{first.text}"
    assert (first.story, first.log) == (second.story, second.log)
