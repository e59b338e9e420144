"""How well the fit of `sequencer bench --sweep` predicts a point that it has not seen.

It sweeps one service with a cheap, a medium and a costly handler, leaves each point out in turn, and prints all errors.
The exit status is 1 if the worst one exceeds 15 %. docs/reference/benchmarks.md has the figures. `--guide` instead
runs the sweep of docs/guides/capacity.md, and renews its output and its picture.
"""

import argparse
import contextlib
import io
import shutil
import sys
import tempfile
from pathlib import Path

import msgspec
from sequencer.capacity import Sweep, SweepResult, sweep_service
from sequencer.capacity._law import ERROR_MAX
from sequencer.cli.bench_sweep import print_sweep
from sequencer.node.config import Durability
from support.machines.swept import jobs
from support.shown_output import ROOT, blocks, run_shell

ADDITIONS = {"cheap": 0, "medium": 4_000, "costly": 80_000}
GUIDE = "docs/guides/capacity.md"


def measure(name: str, sweep: Sweep, directory: Path | None) -> float:
    """Sweep one handler, print its figures, and return the worst error."""
    result = sweep_service(["support.machines.swept:Worker"], jobs(ADDITIONS[name]), sweep)
    if directory is not None:
        (directory / f"{name}.json").write_bytes(msgspec.json.encode(result))
    print(
        f"\n{name}\n| in flight | messages/s | error of the fit | if left out |\n| ---: | ---: | ---: | ---: |"
    )
    for point in result.points:
        n = point.in_flight
        print(
            f"| {n} | {point.per_s:,.0f} | {result.law.errors[n]:+.0%} | {result.law.omitted_errors[n]:+.0%} |"
        )
    print(*(one.text for one in result.findings), sep="\n")
    return max(map(abs, result.law.omitted_errors.values()))


def renew_guide() -> None:
    """Run the first section of the guide, and replace its picture, its output and the result that a test compares."""
    script, shown = (one for one in blocks(GUIDE) if one.language == "sh" or one.role == "output")
    with tempfile.TemporaryDirectory() as directory:
        run_shell(f"{script.commands.rstrip()} -o json > result.json", Path(directory), limit_s=600)
        shutil.copy(Path(directory, "ledger/capacity.svg"), (ROOT / GUIDE).with_suffix(".svg"))
        result = Path(
            shutil.copy(Path(directory, "ledger/result.json"), ROOT / "tests/data/capacity/ledger.json")
        )
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        print_sweep(msgspec.json.decode(result.read_bytes(), type=SweepResult))
    page = (ROOT / GUIDE).read_text(encoding="utf-8")
    (ROOT / GUIDE).write_text(page.replace(shown.text, printed.getvalue()), encoding="utf-8")


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--handler", action="append", choices=ADDITIONS, help="default: all")
    parser.add_argument("--durability", type=Durability, default=Sweep.durability)
    parser.add_argument("--nodes", type=int, default=Sweep.nodes)
    parser.add_argument("--rounds", type=int, default=Sweep.rounds)
    parser.add_argument("--seconds", type=float, default=Sweep.seconds)
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="write the results there as JSON")
    parser.add_argument("--guide", action="store_true")
    given = parser.parse_args()
    if given.guide:
        renew_guide()
        return 0
    sweep = Sweep(durability=given.durability, nodes=given.nodes, rounds=given.rounds, seconds=given.seconds)
    worst = max(measure(name, sweep, given.keep) for name in given.handler or ADDITIONS)
    print(f"\nThe worst error for an omitted point is {worst:.0%}.")
    return int(worst > ERROR_MAX)


if __name__ == "__main__":
    sys.exit(main())
