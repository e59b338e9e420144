"""Alerts, runbook, dashboards and the operator's code agree.

Input: the files of the chart, docs/guides/alerts.md, and the source of the operator.
"""

import json
import re
from pathlib import Path

import pytest
from sequencer.performance import VerdictKind
from support.alert_series import ALERTS, rules

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs" / "guides" / "alerts.md"


def test_each_alert_has_a_section_of_the_runbook_and_each_section_an_alert() -> None:
    text = PAGE.read_text(encoding="utf-8")
    assert re.findall(r"^### (\w+)$", text, re.MULTILINE) == list(rules())
    for section in text.split("\n### ")[1:]:
        for part in ("- Confirm: ", "- Fix", "- Ends: "):
            assert section.count(f"\n{part}") == 1, section


@pytest.mark.parametrize("name", rules())
def test_each_alert_names_its_severity_and_links_to_its_section(name: str) -> None:
    rule = rules()[name]
    assert rule["labels"]["severity"] in {"critical", "warning"}
    assert rule["annotations"]["runbook_url"] == f"docs/guides/alerts.md#{name.lower()}"


def test_conditions_and_reasons_in_the_alerts_exist_in_the_operator() -> None:
    plan = ROOT / "operator" / "sequencer_operator" / "plan"
    code = "\n".join(path.read_text(encoding="utf-8") for path in sorted(plan.rglob("*.py")))
    named = re.findall(r'\b(?:type|reason)!?=~?"([^"]+)"', ALERTS.read_text(encoding="utf-8"))
    words = {word for one in named for word in one.split("|")}
    assert len(words) > 10
    assert not {word for word in words if f'"{word}"' not in code}


def test_each_kind_of_verdict_has_an_alert_and_a_section_of_the_guide() -> None:
    named = re.findall(r'sequencer_(?:reader_)?verdict\{kind=~?"([^"]+)"', ALERTS.read_text(encoding="utf-8"))
    # The alert about the clock reads the metrics behind its verdict. The readers of a copy wait on purpose.
    assert {kind for one in named for kind in one.split("|")} | {"clock_off", "reader_off"} == set(
        VerdictKind
    )
    guide = PAGE.with_name("verdicts.md").read_text(encoding="utf-8")
    assert re.findall(r"^### `(\w+)`$", guide, re.MULTILINE) == list(VerdictKind)


@pytest.mark.parametrize(
    "path", sorted((ALERTS.parent / "dashboards").glob("*.json")), ids=lambda path: path.name
)
def test_each_panel_has_a_unit_and_a_description(path: Path) -> None:
    dashboard = json.loads(path.read_text(encoding="utf-8"))
    for panel in dashboard["panels"]:
        assert panel["description"] and panel["fieldConfig"]["defaults"]["unit"], panel["title"]
