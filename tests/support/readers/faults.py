"""Runs connectors on a real cluster under seeded faults, and audits that each message has had its effect once.

A load publishes consecutive numbers without a pause. Each target has two instances of its reader. After each fault the
run waits until every target has a number that was published later, so the next fault meets a working system.
"""

import asyncio
import contextlib
import json
import os
import random
import shlex
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from sequencer._records._bodies import OwnerKind, schema_body
from sequencer._records._reader_problems import decode_problem
from sequencer.backup import BackupStores, LogArchive, LogPoint
from sequencer.client import Client
from sequencer.client._facts import ReaderFacts
from sequencer.client.blocking import Client as BlockingClient
from sequencer.local import Process, RunningCluster, restore_local_cluster, run_cluster
from sequencer.object_store import ObjectStore
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S, sequencer_here, wait_for
from support.processes.services import TESTS
from support.readers.messages import SCHEMA, Numbered

FAULTS = ("kill", "pause", "election", "outage", "lost_reply", "kill_in_transaction", "hang")
TAKEOVER_S = 1.5
_PATH = os.pathsep.join(filter(None, (str(TESTS), os.environ.get("PYTHONPATH"))))
_BURST, _EVERY_S = 5, 0.05
"""The load: 100 messages per second."""


class Target:
    """A system at the other end of a connector.

    Attributes:
        name: Name of the reader.
        reader: Its class, as `module:Class`.
        config: Its configuration.
        can_clear: Whether a rebuild removes the earlier effects.
        is_source: Whether the connector publishes what `feed` gets. A source takes no part in the restore.
        secret: A text that must appear in no log output.
    """

    name: str
    reader: str
    config: dict[str, Any]
    can_clear = False
    is_source = False
    secret = ""

    def effects(self) -> list[int]:
        """Return the number of each committed effect, with repeats."""
        raise NotImplementedError

    def newest(self) -> int:
        """Return the highest number with a committed effect. The run polls this."""
        return max(self.effects(), default=0)

    def take_down(self) -> None:
        """Begin an outage. Targets that share a server may leave this to one of them."""

    def bring_up(self) -> None:
        """End the outage."""

    def lose_reply(self) -> None:
        """Let a commit succeed without a reply, and return when that has happened."""

    def hang(self) -> None:
        """Let the connection of a transaction hang, and return when that has happened."""

    def pause_in_transaction(self, process: Process) -> None:
        """Send SIGSTOP to the active instance, if possible in a transaction."""
        process.send_signal(signal.SIGSTOP)

    def attach(self, cluster: RunningCluster) -> None:
        """Note the cluster before the readers start, for example to register a schema."""

    def feed(self, numbers: Sequence[int]) -> None:
        """Take the numbers of the load, for a source. Another thread calls this, also during an outage."""


def cents_of(number: int) -> int:
    """Return the amount of a message."""
    return number * 7919 % 100_003


def register(cluster: RunningCluster, schema: int) -> None:
    """Let clients publish a schema."""
    body = schema_body(schema_id=schema, version=1, owner_kind=OwnerKind.CLASS, owner=0)
    cluster.admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)


class Run:
    """A cluster with the instances of all readers. `stack` ends its processes.

    Attributes:
        published: The newest number that the cluster has acknowledged.
        positions: Position of each number; 0 if its acknowledgement was lost.
    """

    def __init__(
        self, stack: contextlib.ExitStack, directory: Path, targets: Sequence[Target], published: int = 0
    ):
        self.targets, self.published = targets, published
        self.positions: dict[int, int] = {}
        self._stack = stack
        self.cluster = stack.enter_context(run_cluster(directory))
        stack.callback(self.cluster.kill)
        self.cluster.wait_for_leader(WAIT_S)
        self._runner = stack.enter_context(asyncio.Runner())
        self._client = Client.from_directory(directory)
        stack.callback(lambda: self._runner.run(self._client.close()))
        self._instances: dict[str, Process] = {}

    def start(self, name: str, *words: str) -> Process:
        """Start a command of `sequencer`."""
        words = (*words, f"--dir={self.cluster.directory}", "--stop-with-stdin")
        log = self.cluster.directory / f"{name.replace('/', '-')}.log"
        process = Process(name, ["sequencer.cli", *words], log, variables={"PYTHONPATH": _PATH})
        self._stack.callback(process.kill)
        return process

    def start_readers(self, instances: str) -> None:
        """Start instances, with one letter as the name of each."""
        for target in self.targets:
            for instance in instances:
                self._instances[f"{target.name}/{instance}"] = self.start(
                    f"{target.name}/{instance}",
                    *("reader", "run", target.reader, f"--name={target.name}", f"--instance={instance}"),
                    *(f"--config-json={json.dumps(target.config)}", f"--takeover-after={TAKEOVER_S}"),
                )

    def facts(self, target: Target) -> ReaderFacts:
        """Ask the leader about a reader."""
        return self._runner.run(asyncio.wait_for(self._client._facts().reader(target.name), WAIT_S))

    def wait_for_state(self, target: Target, state: str) -> ReaderFacts:
        """Wait until a reader reports a state."""
        return wait_for(
            lambda: one if (one := self.facts(target)).state == state else None, f"{target.name} {state}"
        )

    def wait_for_effects(self, number: int, *targets: Target) -> None:
        """Wait until the targets, by default all, have the effect of a message."""
        for target in targets or self.targets:
            _poll(lambda one=target: one.newest() >= number or None, f"number {number} in {target.name}")

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Publish numbers during the block, and wait for their effects at its end."""
        done = threading.Event()

        def publish() -> None:
            with BlockingClient.from_directory(self.cluster.directory) as client:
                session = client.open_session("load")
                while not done.wait(_EVERY_S):
                    numbers = range(self.published + 1, self.published + 1 + _BURST)
                    for target in self.targets:
                        target.feed(numbers)
                    waiting = [session.publish_nowait(Numbered(one, cents_of(one))) for one in numbers]
                    self.positions |= {
                        one: ack.result(WAIT_S) for one, ack in zip(numbers, waiting, strict=True)
                    }
                    self.published = numbers[-1]

        with ThreadPoolExecutor(1) as thread:
            publishing = thread.submit(publish)
            try:
                yield
            finally:
                done.set()
                publishing.result()
        self.wait_for_effects(self.published)

    def inject(self, fault: str, chance: random.Random) -> None:
        """Inflict one fault on each target, and wait until all work again."""
        if fault == "election":
            node = self.cluster.nodes[self.cluster.wait_for_leader(WAIT_S).node]
            node.kill()
            self.cluster.wait_for_leader(WAIT_S)
            node.restart()
            wait_for(lambda: self.cluster.is_caught_up() or None, "the return of the node")
        elif fault == "outage":
            for target in self.targets:
                target.take_down()
            # The outage lasts until a sink has reported it, and on some seeds through a change of the instance.
            self.wait_for_state(self.targets[0], "retrying")
            if chance.random() < 0.5:
                self._strike(chance.choice(self.targets), "kill")
            for target in self.targets:
                target.bring_up()
        else:
            for target in self.targets:
                self._strike(target, fault)
        self.wait_for_effects(self.published + 2 * _BURST)
        for process in self._instances.values():
            process.check()

    def _strike(self, target: Target, fault: str) -> None:
        if fault in ("lost_reply", "hang"):
            (target.hang if fault == "hang" else target.lose_reply)()
            return
        active = wait_for(lambda: self._instances.get(self.facts(target).holder_name), "an active instance")
        if fault != "kill":
            target.pause_in_transaction(active)
        if fault == "pause":
            # The successor must get past the open transaction, and the paused instance then tries to finish that.
            self.wait_for_effects(self.published + 2 * _BURST, target)
            active.send_signal(signal.SIGCONT)
        else:
            active.kill()
            active.restart()

    def output(self) -> str:
        """Return what the instances have logged."""
        return "".join(one.log.read_text(encoding="utf-8") for one in self._instances.values())

    def explain(self, error: BaseException) -> None:
        """Add the end of each instance's output to an error."""
        for name, process in self._instances.items():
            error.add_note(f"{name} logged at last:\n{process.log_tail(8)}")


def _poll(look: Callable[[], bool | None], what: str) -> None:
    """As `wait_for`, but less often, because each look at a target opens a connection."""
    wait_for(lambda: look() or time.sleep(0.2), what)


def audit(target: Target, expected: Sequence[int]) -> None:
    """Require that a target has one effect for each expected number, and no other."""
    found = Counter(target.effects())
    lost, surplus = sorted(Counter(expected) - found), sorted(found - Counter(expected))
    assert expected and not lost and not surplus, (
        f"{target.name}: lost {lost[:20]}, doubled or foreign {surplus[:20]}"
    )


def plan_faults(count: int, chance: random.Random) -> list[str]:
    """Return a random sequence of faults, in which each kind appears before any is repeated."""
    return [one for _ in range(count // len(FAULTS) + 1) for one in chance.sample(FAULTS, len(FAULTS))][
        :count
    ]


def play(directory: Path, targets: Sequence[Target], *, seed: int, faults: int) -> int:
    """Inject faults and audit the effects, then restore an older state. Return the number of messages."""
    chance, store = random.Random(seed), directory / "store"  # noqa: S311
    store.mkdir()
    with _running(directory / "first", targets) as run:
        register(run.cluster, SCHEMA)
        for target in targets:
            target.attach(run.cluster)
        run.start_readers("ab")
        with run.load():
            run.wait_for_effects(1)
            for number, fault in enumerate(plan_faults(faults, chance), 1):
                print(f"seed {seed}, fault {number} at message {run.published}: {fault}")  # noqa: T201
                run.inject(fault, chance)
        for target in targets:
            audit(target, range(1, run.published + 1))
            assert not target.secret or target.secret not in run.output()
        first_lost = max(one for one, at in run.positions.items() if at and one < run.published - _BURST)
        run.start("archiver", "backup", "archiver", "--delay=0.1", f"--store={store}")
        archive = LogArchive(ObjectStore(str(store)), cluster=run.cluster.description.cluster)
        end = run.facts(targets[0]).end
        wait_for(lambda: any(part.end >= end for part in archive.parts()) or None, "the stored log")
    point = LogPoint(position=run.positions[first_lost])
    restore_local_cluster(
        BackupStores([str(store)]),
        directory / "second",
        point=point,
        replace=True,
        assume_dead=True,
        wait_s=0,
    )
    _recover(directory / "second", [one for one in targets if not one.is_source], first_lost, run.published)
    return run.published


def _recover(directory: Path, sinks: Sequence[Target], first_lost: int, published: int) -> None:
    """Require that each sink stops in a cluster that has lost messages, and that the advice in its sentence works."""
    with _running(directory, sinks, published) as run:
        run.start_readers("a")
        with run.load():
            for sink in sinks:
                problem = decode_problem(run.wait_for_state(sink, "stopped").problem, "")
                assert problem.code == "target_ahead", problem
                assert ("new keys" in problem.advice()) != sink.can_clear, problem
                audit(sink, range(1, published + 1))
                (step,) = (one for one in problem.steps if one.command)
                result = sequencer_here(*shlex.split(step.words), "--yes", "--dir", directory)
                assert result.returncode == 0, result.stderr
            run.wait_for_effects(run.published + _BURST)
        for sink in sinks:
            kept = range(1, first_lost if sink.can_clear else published + 1)
            audit(sink, [*kept, *range(published + 1, run.published + 1)])


@contextlib.contextmanager
def _running(directory: Path, targets: Sequence[Target], published: int = 0) -> Iterator[Run]:
    with contextlib.ExitStack() as stack:
        run = Run(stack, directory, targets, published)
        try:
            yield run
        except BaseException as error:
            run.explain(error)
            raise
