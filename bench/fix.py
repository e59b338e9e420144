"""Measures the FIX gateway, beside QuickFIX/J and the WebSocket gateway, and judges its targets.

Usage: python -m bench fix [ROW ...] [--scale FACTOR]

Each row takes about a minute. Figures of several runs are medians with their range, and the sides of a comparison are
interleaved. All processes share the cores of this host, and talk over the loopback interface without TLS. Data lies in
the temporary directory, so point TMPDIR at a real disk. The exit status is 0 only if all targets are met.
"""

import argparse
import os
import platform
import sys
import tempfile

from bench.fix_gateway.codec import codec
from bench.fix_gateway.load import crowd_takeover, rate, resend, sessions, takeover
from bench.fix_gateway.trip import trip

ROWS = {one.__name__: one for one in (codec, rate, trip, sessions, resend, takeover, crowd_takeover)}


def main() -> int:
    """Run the requested rows; by default all."""
    parser = argparse.ArgumentParser(prog="bench fix", description=__doc__.splitlines()[0])
    parser.add_argument("rows", nargs="*", default=list(ROWS), metavar="ROW", help=", ".join(ROWS))
    parser.add_argument("--scale", type=float, default=1.0, help="factor for durations and counts")
    wishes = parser.parse_args()
    if unknown := set(wishes.rows) - ROWS.keys():
        parser.error(f"no such row: {', '.join(sorted(unknown))}; the rows are {', '.join(ROWS)}")
    if not 0.01 <= wishes.scale <= 5:
        parser.error("--scale must lie between 0.01 and 5")
    print(
        f"{os.cpu_count()} cores, Python {platform.python_version()}, data in {tempfile.gettempdir()}, "
        f"scale {wishes.scale:g}"
    )
    missed = 0
    for row in wishes.rows:
        print(f"\n{row}: {ROWS[row].__doc__}", flush=True)
        for figure in ROWS[row](wishes.scale):
            verdict = f"  [{'met' if figure.is_met else 'MISSED'}: {figure.target}]" if figure.target else ""
            print(f"  {figure.text}{verdict}", flush=True)
            missed += not figure.is_met
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
