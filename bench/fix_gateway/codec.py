"""Parses and encodes one order: in Rust, in QuickFIX/J, and through Python objects.

Parsing splits the bytes, verifies the checksum, finds the fields, and checks them against QuickFIX/J's dictionary for
FIX 4.4. Encoding makes a whole message from the texts of the fields, a number and a time. Through Python objects, both
also convert each value from or to its class, such as `Decimal`.
"""

import contextlib
import statistics
import subprocess
import time
import timeit
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from sequencer._native import seal_fix
from sequencer.fix._dictionary import pack, unpack
from support.fix import jars
from support.fix.wire import frame

from bench.fix_gateway.figures import Figure, spread

ROOT: Final = Path(__file__).parents[2]
ORDER: Final = frame(
    "FIX.4.4",
    "35=D|34=42|49=ACME|56=DESK|52=20260105-09:30:00.123|"
    "11=A1|21=1|55=ABC|54=1|60=20260105-09:30:00.120|38=10|40=2|44=10.25|",
)
RATE_MIN: Final = 1e6
_HEADER: Final = ("MsgType", "MsgSeqNum", "SenderCompID", "TargetCompID", "SendingTime")
_WORKS: Final = ("parse", "encode")

Side = Callable[[str, int], float]
"""Does a work so often, and returns the seconds."""


def codec(scale: float) -> Iterator[Figure]:
    """Parse and encode an order of 143 bytes in one thread, beside QuickFIX/J after its warm-up."""
    assert len(ORDER) == 143, len(ORDER)
    order, dictionary, count = ORDER.decode(), jars.dictionary("FIX44"), round(100_000 * scale)
    cargo = [
        "cargo",
        "run",
        "--quiet",
        "--release",
        "--locked",
        "-p",
        "sequencer-fix",
        "--example",
        "measure",
    ]
    java = jars.java(str(Path(__file__).with_name("Codec.java")), order, dictionary, is_frugal=False)
    with _program([*cargo, "--", order, str(dictionary)]) as rust, _program(java) as quickfix:
        sides = {"Rust": rust, "QuickFIX/J": quickfix, "through Python objects": _python(dictionary)}
        for work in 5 * _WORKS:
            rust(work, count)
            quickfix(work, 2 * count)
        for work in _WORKS:
            rates = defaultdict[str, list[float]](list)
            for name, side in 9 * list(sides.items()):
                rates[name].append(count / side(work, count))
            wanted = max(RATE_MIN, statistics.median(rates["QuickFIX/J"]))
            for name, found in rates.items():
                target = "at least 1,000,000/s, and QuickFIX/J's" if name == "Rust" else ""
                is_met = not target or statistics.median(found) >= wanted
                yield Figure(f"{work}, {name}: {spread(found, '/s')}", target, is_met)


@contextlib.contextmanager
def _program(command: Sequence[str]) -> Iterator[Side]:
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT / "node", stdin=pipe, stdout=pipe, text=True) as process:

        def run(work: str, count: int) -> float:
            assert process.stdout is not None
            print(work, count, file=process.stdin, flush=True)
            if not (line := process.stdout.readline()):
                raise SystemExit(f"{command[0]} has ended without a result; see its message above.")
            return int(line) / 1e9

        yield run


def _python(file: Path) -> Side:
    dictionary, now_ns = unpack(pack([file]).data), time.time_ns()
    fields = {name: value for name, value in dictionary.decode(ORDER).items() if name not in _HEADER}

    def encode() -> bytes:
        code, body = dictionary.encode("NewOrderSingle", fields)
        return seal_fix(("FIX.4.4", "ACME", "DESK"), code, body, number=42, sending_ns=now_ns)

    assert len(encode()) == len(ORDER)
    works: dict[str, Callable[[], object]] = {"parse": lambda: dictionary.decode(ORDER), "encode": encode}
    return lambda work, count: timeit.timeit(works[work], number=count)
