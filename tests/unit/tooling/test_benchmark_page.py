"""`make bench` renews its own sections of the page of benchmarks, and keeps all others."""

from bench.page import ROOT, render
from bench.standard import EVENTS

PAGE = (ROOT / "docs/reference/benchmarks.md").read_text(encoding="utf-8")


def test_the_page_stays_as_it_is_without_new_runs():
    assert "\n## A large ledger\n" in PAGE
    assert render([], PAGE) == PAGE


def test_a_run_replaces_only_its_own_section():
    new = render([{"host": "another host", "what": "a new event", "values": [7], "unit": "ms"}], PAGE)
    head, _, rest = new.partition(f"## {EVENTS}\n\n")
    own, _, tail = rest.partition("\n## ")
    assert "a new event" in own
    assert PAGE.startswith(head)
    assert tail.startswith("Other benchmarks")
    assert PAGE.endswith(tail)
