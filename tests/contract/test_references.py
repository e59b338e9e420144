"""The generated references are complete. test_pages.py checks that they are current.

Input: the generators, and the source. tests/process/docs compares the metrics with those of running processes.
"""

import ast
import re
from pathlib import Path

from reference import metrics, python_api, variables
from reference.source import find
from sequencer.node.metrics import _IN_STATUS, COUNTERS

ROOT = Path(__file__).parents[2]
PYTHON = [
    *(ROOT / "node" / "python").rglob("*.py"),
    *(ROOT / "operator" / "sequencer_operator").rglob("*.py"),
]
RUST = list((ROOT / "node" / "crates").glob("*/src/**/*.rs"))


def read(path):
    return path.read_text(encoding="utf-8")


def test_the_table_has_exactly_the_variables_of_the_source():
    # A variable is read or set by a string that has nothing but its name; messages and comments do not count.
    used = {name for path in [*PYTHON, *RUST] for name in re.findall(r'"(SEQUENCER_[A-Z0-9_]+)"', read(path))}
    assert used == variables.variables().keys()


def test_no_metric_is_defined_outside_of_the_modules_that_the_generator_reads():
    defines = re.compile(
        r"MetricFamily\(|^from prometheus_client import .*\b(Counter|Gauge|Histogram)\b", re.MULTILINE
    )
    assert {"/".join(path.parts[-2:]) for path in PYTHON if defines.search(read(path))} == {
        "node/performance_metrics.py",
        "hosting/secondary.py",
        *(
            "node/metrics.py",
            "service/metrics.py",
            "gateway/metrics.py",
            "http_gateway/metrics.py",
            "reading/_metrics.py",
            "archiving/monitoring.py",
        ),
        *(
            "monitoring/exporter.py",
            "sequencer_operator/metrics.py",
            "sequencer_operator/resource_metrics.py",
        ),
    }


def test_each_counter_of_the_node_has_a_meaning():
    listed = read(ROOT / "node/crates/sequencer-runtime/src/node/counter_list.rs").partition("\nfigures! {")[
        2
    ]
    assert set(re.findall(r"^    (\w+): ", listed, re.MULTILINE)) - _IN_STATUS == COUNTERS.keys()


def test_alerts_and_dashboards_use_only_metrics_of_the_reference():
    rows = [row for _, listed in metrics.exporters().values() for row in listed]
    known = {row.name for row in rows}
    assert len(known) == len(rows)
    known |= {
        row.name + end for row in rows if row.type == "histogram" for end in ("_bucket", "_sum", "_count")
    }
    files = [path for path in (ROOT / "charts/sequencer/files/monitoring").rglob("*") if path.is_file()]
    used = {name for path in files for name in re.findall(r"\bsequencer_\w+", read(path))}
    assert len(used) > 20
    # Prometheus adds this label.
    assert used - known == {"sequencer_cluster"}


def test_each_public_name_and_method_has_a_docstring():
    missing = set()
    for module in python_api.public_modules():
        for name in module.__all__:
            forms = find(module.__name__, name)
            if not any(one.text for one in forms):
                missing.add(f"{module.__name__}.{name}")
                continue
            methods = [
                one
                for one in python_api.public_members(forms[0])
                if isinstance(one.node, ast.FunctionDef | ast.AsyncFunctionDef)
                and not one.name.startswith("_")
            ]
            described = {one.name for one in methods if one.text}
            missing |= {
                f"{module.__name__}.{name}.{one.name}" for one in methods if one.name not in described
            }
    assert not missing, sorted(missing)
