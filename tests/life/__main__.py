"""`make life`: plays the lives of a service, and checks that each planted fault is found.

    python -m life --seeds 200 --first 1 [--mutations]
    python -m life --seconds 60 --first 1        # as many histories as fit into a minute
    python -m life --first 17 --steps 0,3,4      # some steps of one history, with its story
    python -m life --first 17 --steps 0,3,4 --keep NAME

docs/internals/life.md describes the steps and the properties.
"""

import argparse
import os
import sys
import time
from collections import Counter
from functools import partial
from importlib import import_module

from life import kept_histories, planting
from life.search import play_for, workers

from scripts import turns

_SHOWN_MAX = 3


def main(suite="life"):
    """Run the histories of a package with the modules `search` and `mutations`, and return the exit status."""
    search, target = import_module(f"{suite}.search"), suite.replace(".", "-")
    parser = argparse.ArgumentParser(prog=suite)
    amount = parser.add_mutually_exclusive_group()
    amount.add_argument("--seeds", type=int, default=1, help="number of histories")
    amount.add_argument("--seconds", type=float, help="play until each process has used this much CPU time")
    parser.add_argument("--first", type=int, default=1, help="seed of the first one")
    parser.add_argument("--every", type=int, default=1, help="with --seeds: distance between two seeds")
    parser.add_argument("--steps", help="play only these steps of the first history, and print its story")
    parser.add_argument("--keep", metavar="NAME", help="save the first history, or its --steps, as a test")
    parser.add_argument("--story", action="store_true", help="print the story of the first history")
    parser.add_argument(
        "--mutations", nargs="*", metavar="NAME", help="also plant these faults; by default all"
    )
    parser.add_argument("--turn", type=turns.checked, default=turns.WHOLE, help="plant one part, such as 2/3")
    parser.add_argument("--no-shrink", action="store_true", help="only list the histories that fail")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)), help="number of processes")
    wishes = parser.parse_args()
    kept = None if wishes.steps is None else [int(one) for one in wishes.steps.split(",") if one]
    if wishes.keep:
        file = kept_histories.save(kept_histories.FOLDER / suite / f"{wishes.keep}.txt", wishes.first, kept)
        print(f"Wrote {file}. Run it with: .venv/bin/pytest {kept_histories.TEST} -k {wishes.keep}")
        return 0
    if wishes.story or kept is not None:
        outcome = search.play(wishes.first, kept, tells=True)
        print(outcome.story, outcome.text or "No property is broken.", sep="\n")
        return int(bool(outcome.broken))
    began_s, seeds = (
        time.monotonic(),
        range(wishes.first, wishes.first + wishes.seeds * wishes.every, wishes.every),
    )
    how_many = f"{wishes.seconds:g} s of" if wishes.seconds else len(seeds)
    print(f"{target}: {how_many} histories from seed {wishes.first} on", flush=True)
    jobs = wishes.jobs if wishes.seconds or len(seeds) > 3 or wishes.mutations is not None else 1
    with workers(jobs) as each:
        if wishes.seconds:
            outcomes = play_for(wishes.seconds, wishes.first, search.play, each, jobs)
        else:
            outcomes = list(each(search.play, seeds))
        failed = [one for one in outcomes if one.broken]
        kinds = list({one.broken: one for one in reversed(failed)}.values())
        for one in each(search.shrink, [] if wishes.no_shrink else kinds[:_SHOWN_MAX]):
            print(f"\nSeed {one.seed}, shrunk to {len(one.kept)} steps:", one.story, one.text, sep="\n")
            steps = ",".join(map(str, one.kept))
            command = f"make {target} FIRST={one.seed} LIFE='--steps={steps}"
            print(f"Repeat it with: {command}'")
            print(f"Make it a named test with: {command} --keep=what-must-hold'\n", flush=True)
        planted, missed = _plant(suite, wishes.mutations, wishes.turn, each)
    counts = sum((one.counts for one in outcomes), Counter())
    for name, count in sorted(counts.items()):
        print(f"{count:9}  {name}")
    for one in failed:
        print(
            f"seed {one.seed}: {one.text.strip().splitlines()[-1 if one.broken == 'no crash' else 0][:300]}"
        )
    cpu_s = sum(one.cpu_s for one in outcomes) / max(1, len(outcomes))
    found = f", {planted - missed} of {planted} mutations found" if planted else ""
    print(
        f"{target}: {len(outcomes)} histories, {len(failed)} with a violation{found}; {cpu_s:.2f} s of CPU for each, "
        f"{time.monotonic() - began_s:.0f} s in all"
    )
    return int(bool(failed or missed))


def _plant(suite, names, turn, each):
    """Return how many mutations were planted, and how many of them were missed."""
    if names is None:
        return 0, 0
    mutations = import_module(f"{suite}.mutations").MUTATIONS
    names, missed = turns.part_of(names or mutations, turn), 0
    for name, outcome in zip(names, each(partial(planting.hunt, suite), names), strict=True):
        missed += outcome is None
        if outcome is None:
            print(f"MISSED  {name}: no history breaks a property", flush=True)
        else:
            note = "" if outcome.seed == mutations[name].hint else "; make it the hint in mutations.py"
            print(f"found   {name}: seed {outcome.seed} breaks '{outcome.broken}'{note}", flush=True)
    return len(names), missed


if __name__ == "__main__":
    sys.exit(main())
