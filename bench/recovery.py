"""Records a log of the echo service, and measures scans, replays and recoveries of it from the page cache.

The output is one line of JSON per measurement. Each message has an answer, so it is two frames of the log.

Usage: python -m bench recovery [--rounds N]
"""

import argparse
import json
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from sequencer import _native
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.local import ClusterSettings, echo_service, run_cluster
from sequencer.local.echo_service import MACHINES, NAME, echo_load, start_echo
from sequencer.node.config import Durability, Idle
from sequencer.replay import RecordedLog, Replayer
from sequencer.replay.log_directory import LogDirectory
from sequencer.service import load_machines, service_id
from sequencer.service._native_kernel import NativeKernel, is_native
from sequencer.service.echo import Echo, EchoAnswer

KIND = echo_service.Echo.NATIVE
LOAD = {"size": 288, "rate": 0, "window": 1000, "seconds": 3, "warmup_seconds": 0, "idle": "wait"}


def measure(directory: Path, messages: int, rounds: int) -> Iterator[dict[str, Any]]:
    """Yield the results for the log in a directory."""
    log, files, service = RecordedLog(directory), LogDirectory(directory), service_id(NAME)
    survey = log.survey(service, begin=log.start)
    machines = [machine for machine in load_machines([MACHINES[KIND]]) if is_native(machine)]

    def recover() -> bool:
        kernel = NativeKernel(machines, service=service, version=1)
        for part in log.parts(survey):
            kernel.apply_frames(part.frames, part.at)
        return kernel.divergence is None

    def verify() -> bool:
        walk = files.walk_from_segment(files.start)
        list(files.skip_valid(walk))
        return walk.position >= survey.end

    replayer = Replayer([Echo], service=service, digests=False)
    size, count = (survey.end / 1e9, "GB/s"), (messages / 1e6, "M messages/s")
    works: dict[str, tuple[Callable[[], object], float, str]] = {
        "copy of the log from the page cache": (lambda: sum(1 for _ in log.parts(survey)), *size),
        "scan with checksums, one core": (lambda: log.survey(service, begin=log.start), *size),
        "`sequencer log verify`, all cores": (verify, *size),
        "replay of an echo in Python, with the scan": (lambda: replayer.run(log).is_equal, *count),
        "`to_arrow` of the answers, with the scan": (lambda: log.to_arrow(EchoAnswer), *count),
        "recovery of an echo in Rust, without the scan": (recover, *count),
    }
    for what, (work, amount, unit) in works.items():
        values, is_sound = [], True
        for _ in range(rounds):
            began_s = time.perf_counter()
            is_sound &= bool(work())
            values.append(amount / (time.perf_counter() - began_s))
        yield {"what": what, "values": values, "unit": unit, "ok": is_sound}


def main() -> None:
    """Record, measure and print."""
    parser = argparse.ArgumentParser(description="Measure scans, replays and recoveries of a log.")
    parser.add_argument("--rounds", type=int, default=5, help="number of runs of each measurement")
    rounds = parser.parse_args().rounds
    settings = ClusterSettings(nodes=1, durability=Durability.FSYNC, idle=Idle.WAIT)
    with run_cluster(None, settings) as cluster:
        cluster.wait_for_leader()
        (replica,) = start_echo(cluster, KIND, 1, idle=Idle.WAIT)
        load = json.dumps(LOAD | echo_load(KIND, 288)).encode()
        report = json.loads(
            _native.run_load(cluster.description.cluster, cluster.description.addresses, load)
        )
        replica.stop()
        collect_rarely()
        for figures in measure(cluster.data_directory(1), report["received"], rounds):
            print(json.dumps(figures), flush=True)


if __name__ == "__main__":
    main()
