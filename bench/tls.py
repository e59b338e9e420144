"""Measures the cost of TLS in interleaved runs of `sequencer bench`, and prints a table. All connections use TCP.

Usage: python -m bench tls [ROUNDS]
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

from sequencer_operator.certificates import issue, new_authority

LOADS = {"window 1000": "--window 1000", "20,000/s": "--rate 20000 --window 8000", "window 1": "--window 1"}


def measure(options: str, tls: str) -> dict[str, float]:
    """Run a cluster with these certificates, or without TLS."""
    command = f"-m sequencer.cli bench --durability memory --idle yield --seconds 3 -o json {options}"
    variables = {"SEQUENCER_TCP_ONLY": "1", "SEQUENCER_TLS_DIR": tls, "SEQUENCER_NODE_TLS_DIR": tls}
    found = json.loads(
        subprocess.check_output([sys.executable, *command.split()], env=os.environ | variables).splitlines()[
            -1
        ]
    )
    return {
        "messages/s": found["throughput_per_s"],
        "p50 µs": found["rtt_us"]["p50"],
        "p90 µs": found["rtt_us"]["p90"],
        "leader's CPU ns/message": found["leader_cpu_ns_per_message"],
    }


def main(rounds: int) -> None:
    """Print medians with their ranges."""
    now = datetime.now(UTC)
    with tempfile.TemporaryDirectory() as directory:
        for name, text in (
            issue(new_authority(now, 1), ["members.bench"], now, 1).files | {"access.toml": ""}
        ).items():
            Path(directory, name).write_text(text)
        print("| load | measure | plain | TLS |\n| --- | --- | ---: | ---: |")
        for load, options in LOADS.items():
            runs = [measure(options, tls) for tls in ("", directory) * rounds]
            for name in runs[0]:
                sides = ([run[name] for run in runs[side::2]] for side in (0, 1))
                cells = (
                    f"{statistics.median(one):,.0f} ({min(one):,.0f} to {max(one):,.0f})" for one in sides
                )
                print(f"| {load} | {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 5)
