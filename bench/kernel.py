"""Measures the kernel of state machines alone, in one thread without a log, and prints one line of JSON.

The state machine is trivial: it decodes a message, counts it and emits one output of the same size. In each round, the
kernel applies a batch of inputs, returns their outputs, and reads these outputs again, as if from the log. So each
message stands for two frames. `apply_per_s` measures only the first step. Results from different hosts, or from the
same host at different times, are not comparable.

Usage: python -m bench kernel [--messages N] [--size BYTES] [--batch N] [--rounds N] [--profile]
"""

import argparse
import cProfile
import json
import pstats
import sys
import time
from collections.abc import Iterable
from typing import Any

import msgspec
from sequencer._native import encode_body, encode_frame
from sequencer._records._rules import Rules
from sequencer.state_machine import Context, Kernel, StateMachine, handles, message
from sequencer.state_machine.engine_view import read_records
from sequencer.types import FrameKind, Position, Term

SERVICE = 1
OUTBOX_BYTES = 64 << 20


@message(schema=1)
class Ping(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Input message."""

    number: int
    filling: bytes


@message(schema=2)
class Pong(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Output message."""

    number: int
    filling: bytes


class Echo(StateMachine):
    """Answers each message."""

    def __init__(self) -> None:
        self.count = 0

    @handles(Ping)
    def ping(self, ping: Ping, ctx: Context) -> None:
        """Count the message, and answer it."""
        self.count += 1
        ctx.emit(Pong(ping.number, ping.filling))


def main() -> int:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--messages", type=int, default=200_000, help="number of messages in each round")
    parser.add_argument("--size", type=int, default=288, help="payload size in bytes")
    parser.add_argument("--batch", type=int, default=1_000, help="number of inputs in each batch")
    parser.add_argument(
        "--rounds", type=int, default=5, help="number of rounds, each with a new kernel; the best one counts"
    )
    parser.add_argument("--no-guard", action="store_true", help="disable the determinism guard")
    parser.add_argument("--profile", action="store_true", help="print a profile to standard error")
    wishes = parser.parse_args()
    inputs = make_payloads(wishes.messages, wishes.size)
    profiler = cProfile.Profile()
    if wishes.profile:
        profiler.enable()
    rounds = [measure(inputs, wishes.batch, not wishes.no_guard) for _ in range(wishes.rounds)]
    if wishes.profile:
        profiler.disable()
        pstats.Stats(profiler, stream=sys.stderr).sort_stats("tottime").print_stats(15)
    apply_s = min(found[0] for found in rounds)
    whole_s = min(found[1] for found in rounds)
    figures = {
        "throughput_per_s": round(wishes.messages / whole_s),
        "apply_per_s": round(wishes.messages / apply_s),
        "messages": wishes.messages,
        "size": wishes.size,
        "batch": wishes.batch,
        "guard": not wishes.no_guard,
        "python": sys.version.split()[0],
    }
    print(json.dumps(figures))
    return 0


def make_payloads(messages: int, size: int) -> list[bytes]:
    """Return the payloads of the messages."""
    # The array, the number and the length of the bytes take 9 bytes.
    filling = bytes(max(0, size - 9))
    return [msgspec.msgpack.encode(Ping(number, filling)) for number in range(messages)]


class Log:
    """Encodes frames at the end of a log."""

    def __init__(self) -> None:
        self.end = Position(0)

    def write(self, frames: Iterable[tuple[FrameKind, bytes, dict[str, Any]]]) -> tuple[bytes, Position]:
        """Return the encoded frames, and the position of the first one."""
        at, encoded = self.end, []
        for kind, payload, fields in frames:
            frame = encode_frame(kind, payload, at=self.end, term=Term(1), **fields)
            encoded.append(frame)
            self.end = Position(self.end + len(frame))
        return b"".join(encoded), at


def measure(payloads: list[bytes], batch: int, guard: bool, machine: type[Any] = Echo) -> tuple[float, float]:
    """Return the seconds that a new kernel takes to apply the messages, and for the whole cycle.

    The state machine must count its messages in `count`.
    """
    kernel, log = Kernel([machine], service=SERVICE, version=1, guard=guard), Log()
    body = encode_body(
        FrameKind.SERVICE_REGISTRATION, version=1, hold_bytes_max=0, tick_ns=0, agree=1, name="echo"
    )
    strict = {"source_id": SERVICE, "schema_version": Rules.EXACT}
    kernel.apply_frames(*log.write([(FrameKind.SERVICE_REGISTRATION, body, strict)]))
    apply_s = whole_s = 0.0
    message = {"source_id": 9, "schema_id": 1, "schema_version": 1}
    for first in range(0, len(payloads), batch):
        part = payloads[first : first + batch]
        frames, at = log.write((FrameKind.MESSAGE, payload, message) for payload in part)
        began_s = time.perf_counter()
        kernel.apply_frames(frames, at)
        applied_s = time.perf_counter()
        found = kernel.encoded_outputs(OUTBOX_BYTES)
        handed_s = time.perf_counter()
        if found is None or found.record_count < len(part):
            raise SystemExit("the kernel lost outputs")
        outputs, at = log.write(
            (
                FrameKind.OUTPUT,
                payload,
                {
                    "source_id": SERVICE,
                    "source_sequence": number,
                    "epoch": 1,
                    "cause": cause,
                    "schema_id": schema_id,
                    "schema_version": version,
                },
            )
            for number, (schema_id, version, cause, payload) in enumerate(
                read_records(found.records), found.first_k
            )
        )
        again_s = time.perf_counter()
        kernel.apply_frames(outputs, at)
        apply_s += applied_s - began_s
        whole_s += handed_s - began_s + time.perf_counter() - again_s
    if (kernel.machine(machine).count, kernel.outbox_len, kernel.divergence) != (len(payloads), 0, None):
        raise SystemExit("the kernel lost messages")
    return apply_s, whole_s


if __name__ == "__main__":
    sys.exit(main())
