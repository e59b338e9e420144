"""The suites of `make soak`: a name and a shell command for each.

All suites together must take at most six hours on two idle cores; `make soak-list` shows how long each one took.
Commands run in the root of the repository. `$MAKE` is make, and `$FIRST` is the first seed of this commit.
"""

from pathlib import Path

_ROOT = Path(__file__).resolve().parents[1]
_PYTHON, _PYTEST = ".venv/bin/python", ".venv/bin/pytest"
_SIMULATOR = "cargo run --locked --profile sim -p sequencer-sim --bin sequencer-sim --features mutations --"
_BENCH = f"{_PYTHON} -m bench"
_LIVES = ["life", *(f"life-{one.parent.name}" for one in sorted(_ROOT.glob("tests/life/*/__main__.py")))]


def _files(names: str) -> str:
    return " ".join(f"e2e/test_{name}.py" for name in names.split())


MARKED = {
    "property": "tests/unit tests/property",
    "process": "tests/process tests/released",
    "e2e-upgrades": _files("upgrade_soak upgrade_check application"),
    "e2e-versions": _files("canary canary_soak releases gateway_versions large_ledger"),
    "e2e-disasters": _files("disasters restore two_sites machines operator_heals volumes defaults"),
    "e2e-platform": _files(
        "gateway_drain guide_commands http installation learners manifests own_docker pod_settings policies start"
    )
    + " e2e/test_plugin.py::test_the_guide_for_upgrades_leads_there_and_back"
    + " e2e/test_release.py::test_the_wheel_of_a_release_runs_without_rust",
}
"""Folders, files and tests in which a suite runs the tests with the marker `soak`. `kind` runs those with `docker`."""

_STEPS = {
    "sim": [
        "cd node",
        f"{_SIMULATOR} run --seeds 25000 --first $FIRST",
        f"{_SIMULATOR} run --world streams --seeds 10000 --first $FIRST",
        f"{_SIMULATOR} mutations --bound 10000 --first $FIRST",
        # All other builds of the simulator have the known bugs compiled in.
        "cargo test --locked --profile sim -p sequencer-sim --test simulator",
    ],
    "fuzz": [
        "cd node",
        "export FUZZ_SECONDS=60",
        "cargo test --release --locked -p sequencer-wire -p sequencer-protocol -p sequencer-fix --tests",
        "MODEL_SEEDS=10000 cargo test --release --locked -p sequencer-storage --test suite model -- --ignored",
    ],
    **{name: [f"$MAKE {name} FIRST=$FIRST LIFE_SECONDS=420 LIFE=--mutations"] for name in _LIVES},
    "property": [
        f"FUZZ_EXAMPLES=20000 {_PYTEST} -n auto --dist worksteal --hypothesis-profile=soak tests/property",
        f"{_PYTEST} -n auto --dist worksteal -m soak {MARKED['property']}",
    ],
    "process": [
        ".cache/uv-bootstrap/bin/uv sync --locked --inexact --group fuzz --quiet",
        f"{_PYTEST} -n 2 --dist loadfile -m soak {MARKED['process']}",
    ],
    "exchange": [
        f"PYTHONPATH=examples/exchange {_PYTHON} -m exchange.run --orders 400000 --rate 4000 --kills 16 --seed $FIRST",
        f"GATEWAY_ROUNDS=10 {_PYTEST} -s tests/process/exchange/test_gateway.py",
        '$MAKE chaos CHAOS="--seconds 480 --seed $FIRST"',
        '$MAKE chaos CHAOS="--seconds 240 --seed $((FIRST + 1)) --released"',
    ],
    "endurance": [
        f"{_BENCH} backup transfer --mib 2048",
        f"{_BENCH} connectors outage --outage 120",
        f"{_BENCH} verdicts healthy --minutes 10 --seed $FIRST",
        f"{_BENCH} verdicts slowing stuck growing",
    ],
    **{
        name: [f"{_PYTHON} -m e2e -m soak {tests}"]
        for name, tests in MARKED.items()
        if name.startswith("e2e-")
    },
    "kind": ["$MAKE soak-kind"],
}

SOAK = {name: "; ".join(steps) for name, steps in _STEPS.items()}
"""Command of each suite."""
