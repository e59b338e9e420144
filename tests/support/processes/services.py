"""Runs replicas of a service as real processes, with a client that checks their replies in the log."""

import re
import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import msgspec
from sequencer import _native
from sequencer.errors import SequencerError, WindowFullError
from sequencer.service import service_id
from sequencer.types import FrameKind, Position
from sequencer.verdict import ReplicaReport
from sequencer.verdict.service_facts import read_replicas
from support.machines.services import ANSWER, ASK, LATER, POISON, Answer
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, sequencer_here, wait_for
from support.processes.program import Program
from support.processes.readiness import read_view, wait_for_replica

TESTS = Path(__file__).parents[2]
SCHEMAS = (ASK, LATER, POISON)
UNDECODABLE = b"\xc1"
"""Bytes that are never valid msgpack."""


class ReplicaProcess(Program):
    """One replica process.

    Args:
        machine: A class in `service_machines`, or `module:Class`.
        schemas: Schemas of the messages that clients send.
        python: Interpreter of the environment in which the package is installed.
        wrap: Command prefix of the process.

    Attributes:
        state: Directory of the replica's state.
    """

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        replica: int,
        *options: str,
        machine: str = "Echo",
        schemas: Sequence[int] = SCHEMAS,
        python: str | Path = sys.executable,
        wrap: Sequence[str] = (),
    ) -> None:
        machine = machine if ":" in machine else f"support.machines.services:{machine}"
        registered = [argument for schema in schemas for argument in ("--client-schema", str(schema))]
        self._cluster, self._number = cluster, replica
        self._name = options[options.index("--name") + 1] if "--name" in options else name
        self.state = cluster.directory / f"{name}-{replica}"
        words = [
            *(
                "service",
                machine,
                "--connect",
                ",".join(cluster.addresses.values()),
                "--cluster",
                cluster.name,
            ),
            *("--name", name, "--replica", str(replica), "--state", str(self.state), *registered, *options),
        ]
        super().__init__(
            words, cluster.directory / f"{name}-{replica}.log", python=python, wrap=wrap, cwd=TESTS
        )

    def stop(self) -> int:
        """Ask the replica to stop, and return its exit code."""
        # A process that is still starting has no handler for the signal.
        self.wait_until_started()
        return super().stop()

    def last_words(self) -> str:
        """Return the error with which the latest run has ended: its output without the log records."""
        return "\n".join(one for one in self._text_of_run().splitlines() if not one.startswith("time="))

    def wait_for_text(self, pattern: str) -> None:
        """Wait until the log output matches a pattern; only for a test of that line."""
        wait_for(lambda: re.search(pattern, self.text()), f"{pattern!r} in {self._log}")

    def wait_for_report(self, is_met: Callable[[ReplicaReport], object], what: str) -> ReplicaReport:
        """Wait until the replica's report to the leader meets a condition, and return it."""

        def look() -> ReplicaReport | None:
            with suppress(SequencerError):
                for one in read_replicas(read_view(self._cluster.admin(self._cluster.leader()), self._name)):
                    if one.number == self._number and one.report and is_met(one.report):
                        return one.report
            return None

        return wait_for(look, f"{what} of the replica with {self._log}")

    def wait_until_halted(self) -> int:
        """Wait until the replica has halted at an input, and return its position."""
        return self.wait_for_report(lambda report: report.halted_at, "the halt").halted_at

    def wait_until_ready(self) -> None:
        """Wait until the running process has read the whole log. Replies may all come from another replica."""
        cluster = self._cluster
        wait_for_replica(lambda: cluster.admin(cluster.leader()), self._name, self._number, self.process.poll)


class Asker:
    """A client that sends requests, and reads all replies of one service from the log.

    Args:
        before: Client of the same service before its cluster was restored.

    Attributes:
        asked: Number of messages sent so far.
        answers: The replies so far, each with its frame.
        notices: Outputs that report an input as not handled.
        frames: Other frames of the service.
        published: Number of requests that were read back from the log.
        undecodable: Position of the message that cannot be decoded; None before it was read.
    """

    def __init__(self, cluster: Cluster, name: str, before: "Asker | None" = None) -> None:
        self.service = service_id(name)
        self._native = _native.Client(cluster.name, list(cluster.addresses.values()), role="operator")
        self._native.open_session(f"asker-{name}", timeout_s=10, window_messages=2000, window_bytes=1 << 20)
        status = None if before is None else cluster.status(cluster.leader())
        self._native.subscribe(Position(0) if status is None else status.positions.start)
        self.asked: int = 0 if before is None else before.asked
        self.refused = 0
        self.published = 0
        self.answers: list[tuple[Answer, _native.Frame]] = [] if before is None else list(before.answers)
        self.notices: list[_native.Frame] = []
        self.frames: list[_native.Frame] = []
        self.positions: dict[int, int] = {}
        self.undecodable: int | None = None

    def turn(self) -> None:
        """Process the events of the next 10 ms."""
        for event in self._native.poll(0.01):
            match event:
                case ("frames", at, term, _, frames):
                    for frame in _native.decode_frames(frames, at=at, previous_term=term):
                        self._note(frame)
                case ("refused", _, count, (kind, *_)):
                    # The schema is being registered, and is accepted shortly after.
                    assert kind == "unknown_schema"
                    self.refused += count
                case _:
                    pass

    def ask(self, count: int, schema: int = ASK, *rest: int) -> None:
        """Publish `count` messages as fast as the window allows."""
        last = self.asked + count
        while self.asked < last:
            payload = msgspec.msgpack.encode((self.asked + 1, *rest) if schema != POISON else ())
            try:
                self._native.publish(payload, schema_id=schema, schema_version=1)
                self.asked += 1
            except WindowFullError:
                self.turn()

    def ask_badly(self) -> None:
        """Publish a message that cannot be decoded."""
        self._native.publish(UNDECODABLE, schema_id=ASK, schema_version=1)

    def begin(self) -> None:
        """Wait for the service's registration, then publish a first message until its schema is registered."""
        self.until(lambda: bool(self.of(FrameKind.SERVICE_REGISTRATION)), "a registration")
        self.ask(1)

        def look() -> bool | None:
            self.turn()
            if self.refused:
                self.asked, self.refused = 0, 0
                self.ask(1)
            return True if self.answers else None

        wait_for(look, "a first answer")

    def until(self, condition: Callable[[], bool], what: str) -> None:
        """Process events until a condition holds."""

        def look() -> bool | None:
            self.turn()
            return True if condition() else None

        wait_for(look, what)

    def until_answered(self) -> None:
        """Process events until every message has a reply, and check the replies."""
        self.until(lambda: len(self.answers) >= self.asked, f"{self.asked} answers")
        self.check()

    def check(self) -> None:
        """Check that each message has one reply, in order, and that the service never lost its count."""
        assert [answer for answer, _ in self.answers] == [
            Answer(number, number) for number in range(1, len(self.answers) + 1)
        ]
        outputs = sorted([*(frame for _, frame in self.answers), *self.notices], key=lambda one: one.at)
        assert [frame.source_sequence for frame in outputs] == list(range(1, len(outputs) + 1))

    def of(self, kind: FrameKind) -> list[_native.Frame]:
        """Return the other frames of one kind."""
        return [frame for frame in self.frames if frame.kind == kind]

    def _note(self, frame: _native.Frame) -> None:
        if frame.kind == FrameKind.MESSAGE and frame.schema_id == POISON:
            self.positions[POISON] = frame.at
        self.published += frame.kind == FrameKind.MESSAGE and frame.schema_id == ASK
        if frame.kind == FrameKind.MESSAGE and frame.payload == UNDECODABLE:
            self.undecodable = frame.at
        if frame.source_id != self.service or frame.kind == FrameKind.MESSAGE:
            return
        if (
            frame.kind == FrameKind.OUTPUT
            and frame.cause in (self.undecodable, self.positions.get(POISON))
            and frame.schema_id != ANSWER
        ):
            self.notices.append(frame)
        elif frame.kind == FrameKind.OUTPUT:
            assert frame.schema_id == ANSWER
            self.answers.append((msgspec.msgpack.decode(frame.payload, type=Answer), frame))
        else:
            self.frames.append(frame)


def service_command(cluster: Cluster, *arguments: str) -> list[str]:
    """Return the command line `sequencer service ...` for a cluster."""
    addresses = ",".join(cluster.addresses.values())
    needs_verdict = arguments[0] in ("promote", "rollback", "abort", "canary")
    return [
        *(sys.executable, "-m", "sequencer.cli", "service", *arguments),
        *(f"--node={config.admin}" for config in cluster.configs.values() if needs_verdict),
        *("--connect", addresses, "--cluster", cluster.name, "-o", "json"),
    ]


def change_service(cluster: Cluster, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `sequencer service ...` on a cluster, and wait until it exits."""
    return subprocess.run(
        service_command(cluster, *arguments), capture_output=True, text=True, check=False, timeout=WAIT_S
    )


def change_service_here(cluster: Cluster, *arguments: str) -> subprocess.CompletedProcess[str]:
    """As `change_service`, but in the test's process; see `sequencer_here`."""
    return sequencer_here(*service_command(cluster, *arguments)[3:])
