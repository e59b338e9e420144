"""Measures replays of a recorded log, and prints one line of JSON.

The log must come from a node that has run a service, for example from `sequencer dev`, which writes it to
`.sequencer/node-1`. The verification of the log (the survey) is measured separately: it is native code, and reads every
byte. Results from different hosts, or from the same host at different times, are not comparable.

Usage: python -m bench replay MODULE:CLASS... --log DIR --service NAME [--version N] [--rounds N] [--digests]
    [--profile]
"""

import argparse
import cProfile
import json
import pstats
import sys
import time
from pathlib import Path

from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.replay import RecordedLog, Replayer
from sequencer.service import load_python_machines, service_id


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("machines", nargs="+", metavar="MODULE:CLASS")
    parser.add_argument("--log", type=Path, required=True, help="data directory of a node")
    parser.add_argument("--service", required=True, help="name of the service")
    parser.add_argument("--version", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=3, help="number of rounds; the best one counts")
    parser.add_argument(
        "--digests", action="store_true", help="also compare digests; each one encodes the whole state"
    )
    parser.add_argument("--profile", action="store_true", help="print a profile to standard error")
    wishes = parser.parse_args()
    service = service_id(wishes.service)
    log = RecordedLog(wishes.log)
    began_s = time.perf_counter()
    survey = log.survey(service, begin=log.start)
    survey_s = time.perf_counter() - began_s
    replayer = Replayer(
        load_python_machines(wishes.machines), service=service, version=wishes.version, digests=wishes.digests
    )
    collect_rarely()
    profiler = cProfile.Profile()
    if wishes.profile:
        profiler.enable()
    reports = [replayer.run(log, until=survey.end) for _ in range(wishes.rounds)]
    if wishes.profile:
        profiler.disable()
        pstats.Stats(profiler, stream=sys.stderr).sort_stats("tottime").print_stats(15)
    if not all(report.is_equal for report in reports):
        raise SystemExit("the code and the log differ; see `sequencer replay`")
    best = min(reports, key=lambda report: report.seconds)
    figures = {
        "messages_per_s": round(best.messages_per_s),
        "messages": best.messages,
        "outputs": best.outputs,
        "digests": best.digests,
        "bytes": best.end - best.begin,
        "survey_mib_per_s": round((survey.end - survey.begin) / survey_s / (1 << 20)),
        "python": sys.version.split()[0],
    }
    print(json.dumps(figures))
    return 0


if __name__ == "__main__":
    sys.exit(main())
