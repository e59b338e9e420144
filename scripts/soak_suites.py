"""The suites of `make soak`: a name and a shell command for each.

A suite must take less than half an hour on two idle cores; `make soak-list` shows how long each one took. Commands run
in the root of the repository. `$MAKE` is make, and `$FIRST` is the first seed of this commit.
"""

from pathlib import Path

_ROOT = Path(__file__).resolve().parents[1]
_PYTHON, _PYTEST = ".venv/bin/python", ".venv/bin/pytest"
_SIMULATOR = "cd node && cargo run --locked --profile sim -p sequencer-sim --bin sequencer-sim"
_CARGO_TEST = "cd node && FUZZ_SECONDS=600 cargo test --release --locked"
_KIND = f"PYTHONPATH=tests exec {_PYTHON} -m e2e.own_docker"


def _in(file: str, *tests: str) -> str:
    return " ".join(f"e2e/test_{file}.py::test_{test}" for test in tests)


def _files(*files: str) -> str:
    return " ".join(f"e2e/test_{file}.py" for file in files)


MARKED = {
    "unit": "tests/unit",
    "kafka-marks": "tests/property/test_kafka_marks.py",
    "message-forms": "tests/property/test_message_forms.py",
    "process": "tests/process/connectors tests/process/fix tests/process/local",
    "http": "tests/process/http",
    "guides": "tests/process/docs",
    "released": "tests/released",
    "e2e-application": _in("application", "a_new_application_is_released_and_reverted"),
    "e2e-application-released": _in(
        "application", "an_application_of_the_last_release_is_released_and_reverted"
    ),
    "e2e-canary": _files("canary"),
    "e2e-canary-faulty": _in("canary_soak", "no_faulty_version_ever_answers"),
    "e2e-canary-kills": _in("canary_soak", "a_good_version_takes_over_whatever_dies_meanwhile"),
    "e2e-disasters": _files("disasters"),
    "e2e-gateways": _files("gateway_drain", "gateway_versions"),
    "e2e-guides": _files("own_service", "plugin"),
    "e2e-http": _files("http"),
    "e2e-installation": _files("installation", "manifests", "pod_settings"),
    "e2e-large-ledger": _files("large_ledger"),
    "e2e-learners": _files("learners"),
    "e2e-machines": _files("machines"),
    "e2e-members": _files("membership", "operator_heals", "volumes"),
    "e2e-own-docker": _files("own_docker"),
    "e2e-release": _files("release"),
    "e2e-restore": _files("restore"),
    "e2e-two-sites": _files("two_sites"),
    "e2e-versions": _files("releases"),
    "e2e-upgrade": _in(
        "upgrade_soak",
        "members_and_services_are_upgraded_alone_and_together",
        "a_faulty_image_reaches_one_member_at_most",
    ),
    "e2e-upgrade-faults": _in(
        "upgrade_soak",
        "a_crash_loop_does_not_spread_a_diverging_image",
        "an_upgrade_ends_well_whatever_happens_midway",
    ),
    "e2e-upgrade-released": _in("upgrade_soak", "a_release_can_come_back_until_the_upgrade_is_finalized"),
}
"""Folders, files and tests in which a suite runs all tests with the marker `soak`."""

ON_KIND = {
    "kind-machines": _files("machines"),
    "kind-members": _files("membership"),
    "kind-guides": _files("own_service", "plugin"),
    "kind-release": _files("release"),
}
"""The same for the marker `docker`, with Docker and kind."""


def _simulator() -> dict[str, str]:
    mutations = f"{_SIMULATOR} --features mutations -- mutations --bound 10000"
    streams = f"{_SIMULATOR} -- run --world streams --seeds 12500"
    return {
        "sim": f"{_SIMULATOR} -- run --seeds 50000 --first $FIRST",
        # `make test-rust` compiles the known bugs in.
        "sim-without-bugs": "cd node && cargo test --locked --profile sim -p sequencer-sim --test simulator",
        **{f"sim-streams-{n + 1}": f"{streams} --first $((FIRST + {n * 12_500}))" for n in range(4)},
        **{f"sim-mutations-{n + 1}": f"{mutations} --first {n * 10_000 + 1}" for n in range(5)},
        "storage-model": f"{_CARGO_TEST} -p sequencer-storage --test suite model -- --ignored",
    }


def _fuzzers() -> dict[str, str]:
    """Return a suite for each Rust file with tests that FUZZ_SECONDS limits; none has more than three."""
    suites = {}
    for file in sorted(_ROOT.glob("node/crates/*/tests/**/*.rs")):
        if "bounded(" in file.read_text(encoding="utf-8"):
            crate = file.relative_to(_ROOT).parts[2]
            name = f"fuzz-{crate.removeprefix('sequencer-')}-{file.stem.removeprefix('fuzz_')}"
            prefix = "" if file.stem.startswith("fuzz_") else "fuzz_"
            tests = f"suite {file.stem}::{prefix}" if file.parent.name == "suite" else file.stem
            suites[name.replace("_", "-")] = f"{_CARGO_TEST} -p {crate} --test {tests}"
    return suites


def _histories() -> dict[str, str]:
    packages = [
        "life",
        *(f"life.{one.parent.name}" for one in sorted(_ROOT.glob("tests/life/*/__main__.py"))),
    ]
    play = f"PYTHONPATH=.:tests {_PYTHON} -m"
    # Each fourth history of backups has two sites.
    some = f"{play} life.backups --every 4 --seeds 500"
    sites = {f"life-sites-{n}": f"{some} --first $((FIRST / 4 * 4 + {2000 * n + 2}))" for n in range(1, 5)}
    # Each eighth history of readers has calls with results.
    sites["life-calls"] = f"{play} life.readers --every 8 --seeds 2000 --first $((FIRST / 8 * 8))"
    options = "--first $FIRST --seconds 1500 --mutations"
    return {one.replace(".", "-"): f"{play} {one} {options}" for one in packages} | sites


def _properties() -> dict[str, str]:
    files = sorted(f"tests/property/{one.name}" for one in _ROOT.glob("tests/property/test_*.py"))
    run = f"{_PYTEST} -n auto --hypothesis-profile=soak"
    return {
        **{f"property-{n + 1}": f"{run} {' '.join(files[n::3])}" for n in range(3)},
        "parsers": f"FUZZ_EXAMPLES=50000 {_PYTEST} -n auto tests/property/test_parsers.py",
    }


def _processes() -> dict[str, str]:
    exchange = f"PYTHONPATH=examples/exchange {_PYTHON} -m exchange.run --orders 200000 --rate 4000 --kills 8"
    releases = sorted(one.parent.name for one in _ROOT.glob("tests/data/released/*/surface.json"))
    bench = f"{_PYTHON} -m bench"
    return {
        "exchange-1": f"for seed in 1 2 3 4 5; do {exchange} --seed $seed; done",
        "exchange-2": f"for seed in 6 7 8 9 10; do {exchange} --seed $seed; done",
        "gateways": f"GATEWAY_ROUNDS=20 {_PYTEST} -s tests/process/exchange/test_gateway.py",
        "backup-transfer": f"{bench} backup transfer --mib 2048",
        "connector-outage": f"{bench} connectors outage --outage 600",
        **{f"verdicts-healthy-{n}": f"{bench} verdicts healthy --minutes 20 --seed {n}" for n in (1, 2, 3)},
        "verdicts": f"{bench} verdicts slowing stuck growing",
        **{f"chaos-{n}": f"$MAKE chaos CHAOS='--seconds 300 --seed {n}'" for n in range(1, 7)},
        **{f"chaos-{one}": f"$MAKE chaos CHAOS='--seconds 300 --released {one}'" for one in releases},
    }


def _marked(name: str, tests: str) -> str:
    if name.startswith("e2e-"):
        return f"{_PYTHON} -m e2e -m soak {tests}"
    if name == "http":
        return f".cache/uv-bootstrap/bin/uv sync --locked --inexact --group fuzz --quiet; {_PYTEST} -s -m soak {tests}"
    if name == "released":
        return f"$MAKE released-builds; {_PYTEST} -n 2 --dist loadfile -m soak {tests}"
    return f"{_PYTEST} -m soak {tests}"


def _kind() -> dict[str, str]:
    e2e = f"{_PYTHON} -m e2e"
    return {
        "kind-demo": f"{_KIND} make demo",
        # Only the provider `local` has the audit log that test_rbac.py reads.
        "kind-e2e": f"{_KIND} {e2e} -m 'not online and not soak' --ignore=e2e/test_rbac.py",
        **{
            name: f"{_KIND} {'--release ' if name == 'kind-release' else ''}{e2e} -m docker {tests}"
            for name, tests in ON_KIND.items()
        },
    }


SOAK = {
    **_simulator(),
    **_fuzzers(),
    **_histories(),
    **_properties(),
    "pythons": "$MAKE test-pythons",
    **_processes(),
    **{name: _marked(name, tests) for name, tests in MARKED.items()},
    **_kind(),
}
"""Command of each suite."""
