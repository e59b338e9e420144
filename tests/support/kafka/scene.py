"""A cluster of one node, with connectors that run in threads of the test, which saves a process for each."""

import asyncio
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from subprocess import CompletedProcess

import msgspec
from sequencer._problems import Problem
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer._records._reader_problems import decode_problem
from sequencer.backup import LogArchive
from sequencer.client._facts import ReaderFacts
from sequencer.local import ClusterSettings, Process, RunningCluster, run_cluster
from sequencer.node.config import Durability, Limits
from sequencer.object_store import ObjectStore
from sequencer.reader import Reader
from sequencer.reader.config import make_reader
from sequencer.reading import ReaderSettings, run_reader
from sequencer.types import FrameKind
from support.processes.dev_cluster import WAIT_S, sequencer_here, wait_for


class Scene:
    """A running cluster, and a thread with an event loop for its client and its readers."""

    def __init__(self, cluster: RunningCluster, loop: asyncio.AbstractEventLoop) -> None:
        self.cluster, self._loop = cluster, loop
        self._hosts = {}
        self.client = self.wait(self._connect())

    def wait(self, coroutine):
        """Run a coroutine in the thread, and return its result."""
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(WAIT_S)

    def allow(self, *schemas: int) -> None:
        """Let clients publish version 1 of these schemas."""
        for schema in schemas:
            body = schema_body(schema_id=schema, version=1, owner_kind=OwnerKind.CLASS, owner=0)
            self.cluster.admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)

    def publish(self, messages: Iterable[msgspec.Struct | bytes]) -> list[int]:
        """Publish messages, and return their positions."""

        async def publish() -> list[int]:
            async with await self.client.open_session("tests") as session:
                return list(await session.publish_many(messages))

        return self.wait(publish())

    def frames(self, begin: int = 0) -> list:
        """Return the committed log from a position on."""

        async def read() -> list:
            return [frame async for frame in self.client.subscribe(begin, live=False)]

        return self.wait(read())

    def archive(self, store: Path) -> None:
        """Copy the whole log to a directory."""
        end, directory = self.frames()[-1].end, self.cluster.directory
        words = [
            "backup",
            "archiver",
            "--delay=0.1",
            f"--store={store}",
            f"--dir={directory}",
            "--stop-with-stdin",
        ]
        archiver = Process("archiver", ["sequencer.cli", *words], directory / "archiver.log")
        try:
            stored = LogArchive(ObjectStore(str(store)), cluster=self.cluster.description.cluster)
            wait_for(
                lambda: archiver.check() or any(one.end >= end for one in stored.parts()) or None, "the copy"
            )
        finally:
            archiver.kill()

    def facts(self, name: str) -> ReaderFacts:
        """Return what the log says about a reader."""

        async def look() -> ReaderFacts:
            return await self.client._facts().reader(name)

        return self.wait(look())

    def problem(
        self,
        name: str,
        code: str,
        state: str = "stopped",
        where: Callable[[Problem], object] = lambda _: True,
    ) -> Problem:
        """Wait until a reader is in a state because of a problem, and return that. A mere text has the code ""."""

        def look() -> Problem | None:
            facts = self.facts(name)
            found = decode_problem(facts.problem, "")
            return found if (facts.state, found.code) == (state, code) and where(found) else None

        try:
            return wait_for(look, f"{name} {state} with {code!r}")
        except AssertionError as error:
            error.add_note(str(self.facts(name)))
            raise

    def obstacle(
        self, name: str, kind: str, *place: int, where: Callable[[Problem], object] = lambda _: True
    ) -> Problem:
        """Wait until a source has stopped at a `record`, `gap`, `topic` or `shared` topic, and return the problem.

        Args:
            place: Partition and offset of a record or a gap.
        """

        def fits(problem: Problem) -> object:
            found, _topic_id, *numbers = problem.facts["subject"].split()
            return (found, *map(int, numbers)) == (kind, *place) and where(problem)

        return self.problem(name, "source_blocked", where=fits)

    def run(self, *words: object) -> CompletedProcess[str]:
        """Run a command on the cluster, in this process."""
        return sequencer_here(*words, "--dir", self.cluster.directory)

    def follow(self, problem: Problem, verb: str, *more: object) -> None:
        """Run the command `sequencer reader VERB` that a problem recommends."""
        (step,) = (one for one in problem.steps if one.command == f"reader {verb}")
        done = self.run("reader", verb, *step.arguments, *more)
        assert done.returncode == 0, done.stdout + done.stderr

    @contextmanager
    def reader(
        self,
        cls: type[Reader],
        name: str,
        stores: tuple[str, ...] = (),
        *,
        takeover_s: float = 30,
        **config: object,
    ) -> Iterator:
        """Run an instance of a reader from its first cursor record on, and stop it in order.

        Args:
            takeover_s: By default so long that no pause of the host ends the turn, which would repeat messages.
        """
        found = self.cluster.connection
        settings = ReaderSettings(
            cluster=found.cluster,
            addresses=found.addresses,
            name=name,
            instance="a",
            stores=stores,
            timeout_s=takeover_s,
        )
        reader = make_reader(cls, config)
        stopping, before = asyncio.Event(), self.facts(name).reported_ns
        run = run_reader(settings, reader, stopping, on_start=lambda host: self._hosts.update({name: host}))
        running = asyncio.run_coroutine_threadsafe(run, self._loop)
        try:
            wait_for(
                lambda: running.done() or self.facts(name).reported_ns > before or None,
                f"the start of {name}",
            )
            yield reader
        finally:
            self._loop.call_soon_threadsafe(stopping.set)
            running.result(WAIT_S)

    def failures(self, name: str) -> int:
        """Return how often the newest instance of a reader has failed and tried again."""
        return self._hosts[name].counts.get("failures", 0)

    async def _connect(self):
        return self.cluster.connection.async_client()


@contextmanager
def running_scene(directory: Path, limits: Limits | None = None) -> Iterator[Scene]:
    """Run the cluster in a directory, or a new one there."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        is_new = not directory.exists()
        settings = ClusterSettings(nodes=1, durability=Durability.MEMORY, limits=limits) if is_new else None
        with run_cluster(directory, settings) as cluster:
            cluster.wait_for_leader(WAIT_S)
            scene = Scene(cluster, loop)
            try:
                yield scene
            finally:
                scene.wait(scene.client.close())
                scene.wait(loop.shutdown_default_executor())
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
