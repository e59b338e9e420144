"""The ground of most histories: the stepped cluster, on which command lines start replicas in this process.

Only what a process gets from its image is replaced: its modules, and the digests of its code and its packages.
"""

import contextlib
import functools
import itertools
import logging
import random
import sys
import types
from dataclasses import replace
from unittest import mock

from life import shell
from life.story import Violation
from sequencer import _native
from sequencer._records._bodies import rollback_body
from sequencer.admin import Admin
from sequencer.archiving._process import ArchiverProcess, ArchiverSettings
from sequencer.errors import SequencerError
from sequencer.hosting import exports
from sequencer.service import _identity, _unread_parts, open_replica
from sequencer.service._switching import _export_chain, _export_delivery, _table_upkeep
from sequencer.types import FrameKind
from support.stepped.cluster import ADMIN_ADDRESS, SteppedCluster

_noise = itertools.count()
_NEVER = contextlib.nullcontext(types.SimpleNamespace(is_set=None))
"""Takes the place of the handlers of signals."""


@functools.lru_cache(maxsize=512)
def _load(source, surcharge, name="bank"):
    """Return the state machine in a module that imports one release of the package `tariff`."""
    tariff = types.SimpleNamespace(SURCHARGE=surcharge, noise=lambda: next(_noise))
    module = sys.modules[name] = types.ModuleType(name)
    sys.modules["tariff"] = tariff
    exec(compile(source, "bank.py", "exec", dont_inherit=True), vars(module))  # noqa: S102  # our own source
    del sys.modules["tariff"]
    return module


def machines_of(release):
    """Return the state machines of a release, with the packages of its own image."""
    return [_load(release.source, release.rules.surcharge).Bank]


def chaining_small_tables():
    """Return patches with which small tables take the way of large ones."""
    return (
        mock.patch.object(_export_chain, "CHAINED_BYTES_MIN", 0),
        mock.patch.object(_table_upkeep, "_BEHIND_BYTES", 500),
    )


def ignoring_real_time():
    """Return a patch with which the slices of the log keep their size, however long native code really takes."""
    return mock.patch.object(_unread_parts, "_SLICE_S", float("inf"))


class Replica:
    """A replica as a program of the stepped cluster.

    Attributes:
        error: Its last message, if it has ended with an error.
    """

    def __init__(self, ground, name, module, settings, machines, options):
        self.name, self.error, self._ground, self._module = name, "", ground, module
        self.program = ground.cluster.program(name)
        self.program.frames_per_event = ground.dice.choice(ground.setting.frames_per_event)
        self.program.may_sleep = True
        self._stack = contextlib.ExitStack()
        with self._ending():
            opened = open_replica(settings, machines, **options, environment=self.program.environment)
            self.host = self._stack.enter_context(opened)
            self.host.begin()
            self.program.run(self._turn)

    @property
    def is_running(self):
        """Whether it has neither ended nor been killed."""
        return self.program.turn is not None

    @property
    def is_ready(self):
        """The result of its readiness probe."""
        return self.is_running and not self.program.is_paused and self.host.ready_state == "ready"

    def freeze(self, *, is_frozen=True):
        """Send SIGSTOP or SIGCONT."""
        self.program.is_paused = is_frozen

    def stop(self):
        """Send SIGTERM: it saves a snapshot, and ends."""
        if self.is_running and not self.program.is_paused:
            self.program.turn = None
            with self._ending(), mock.patch.object(self.host, "begin"):
                self.host.run(lambda: True)
                self._stack.close()
        self.kill()

    def kill(self):
        """Send SIGKILL: no task that it has queued runs any more."""
        self.program.turn = None
        for executor in self.program.executors:
            executor.shutdown(cancel_futures=True)
        # This releases the lock of its directory, as the end of a process does.
        with contextlib.suppress(Exception):
            self._stack.close()
        self.program.kill()

    def _turn(self):
        # Snapshots find some classes by their names, and all releases have a module of this name.
        sys.modules["bank"] = self._module
        try:
            self.host.turn()
        except Exception:
            with self._ending():
                raise

    @contextlib.contextmanager
    def _ending(self):
        sys.modules["bank"] = self._module
        try:
            try:
                yield
            except Exception as error:
                self._stack.__exit__(type(error), error, error.__traceback__)
                raise
        except SequencerError as error:
            self.error = str(error)
            self._ground.story.tell(f"{self.name} ends: {error}")
            self.kill()
        except Exception as error:
            raise Violation("no crash", f"{self.name} ends with {error!r}") from error


class SteppedGround:
    """Cluster, clock and processes of one history. Enter it before use.

    Attributes:
        flags: Options with which a command reaches the cluster.
    """

    flags = ("--node", ADMIN_ADDRESS)
    patience = 1

    def __init__(self, setting, directory, story):
        global _noise
        _noise = itertools.count(1)
        self.setting, self.directory, self.story = setting, directory, story
        self.dice = random.Random(setting.seed)  # noqa: S311  # a test must be repeatable
        self.cluster = SteppedCluster(setting.seed, cluster_version=setting.cluster_version)
        self.cluster.before_request = self._before_request
        self.is_switch_arriving, self._is_starting, self._jumped_s = False, False, 0
        self.store = str(directory / "store") if setting.has_store else ""
        self._replicas, self._read, self._began_ns = [], (0, 0), self.cluster.node.wall_ns
        self._stack = contextlib.ExitStack()
        story.now_s = lambda: self.seconds(self.cluster.node.wall_ns)
        story.speaker = lambda: self.cluster.scheduler.running_name

    def __enter__(self):
        self.listen_to(logging.getLogger("sequencer"), logging.WARNING)
        self._stack.enter_context(mock.patch("sequencer.cli.service.run.start_logging"))
        self._stack.enter_context(
            mock.patch("sequencer.admin._forced_switch.rollback_body", self._delay_rewind)
        )
        for patch in (*chaining_small_tables(), ignoring_real_time()):
            self._stack.enter_context(patch)
        if self.setting.has_small_limits:
            self._stack.enter_context(mock.patch.object(exports, "SMALL_BYTES_MAX", 1000))
            self._stack.enter_context(mock.patch.object(_export_delivery, "PART_BYTES_MAX", 512))
            # Each turn of a replica takes one slice of the log, as if its handlers were slow.
            self._stack.enter_context(mock.patch.multiple(_unread_parts, TURN_S=0.0, _SLICE_BYTES_MAX=400))
        return self

    def __exit__(self, *_):
        for replica in self._replicas:
            replica.kill()
        self._stack.close()

    def at_exit(self, call):
        """Call a function at the end of the history."""
        self._stack.callback(call)

    def listen_to(self, logger, level):
        """Put the records of a logger into the story, and nowhere else."""
        self._stack.enter_context(mock.patch.multiple(logger, handlers=[self.story], propagate=False))
        self.at_exit(functools.partial(logger.setLevel, logger.level))
        logger.setLevel(level)

    # Time.

    def seconds(self, time_ns):
        """Return a time of the log as the seconds since the start of the history."""
        return (time_ns - self._began_ns) / 1e9

    def run(self, seconds, until=lambda: False):
        """Let everything run for a time, or until a condition holds; return whether it holds."""
        return self.cluster.scheduler.wait(seconds, until)

    def jump(self, seconds):
        """Advance all clocks while nothing runs."""
        self.cluster.jump(seconds)
        self._jumped_s += seconds

    @property
    def run_s(self):
        """Time for which everything has run, without the jumps."""
        return self.seconds(self.cluster.node.wall_ns) - self._jumped_s

    def program(self, name, turn):
        """Call a function again and again while everything runs, and return its program."""
        program = self.cluster.program(name)
        program.run(turn)
        return program

    def customer(self, make):
        """Return a client that runs in the background; `make` takes the function that connects it."""
        program, connection = self.cluster.program("customer"), self.cluster.connection
        customer = make(
            lambda: program.environment.transport.connect(connection.cluster, connection.addresses)
        )
        program.run(lambda: customer.turn(0.1))
        program.may_sleep = True
        return customer

    @property
    def is_in_a_replica(self):
        """Whether a replica starts or waits further down in this thread, so that it cannot be killed now."""
        return self._is_starting or any(one.program.is_running for one in self._replicas)

    def _before_request(self, method, target):
        """Delay a request for a switch by some rounds, so that an ambush can overtake it."""
        if target.endswith("/switch"):
            self._delay_switch()

    def _delay_rewind(self, *, at):
        """Delay the frame of a rewind by some rounds, after its checks have passed."""
        self._delay_switch()
        return rollback_body(at=at)

    def _delay_switch(self):
        self.is_switch_arriving = True
        self.run(0.0005)
        self.is_switch_arriving = False

    # The cluster.

    def read_frames(self):
        """Return the frames that were committed since the last call."""
        at, term = self._read
        if not (data := self.cluster.node.committed(at)):
            return []
        frames = _native.decode_frames(data, at=at, previous_term=term)
        self._read = (frames[-1].end, frames[-1].term)
        return frames

    def service_status(self, name):
        """Return what the leader knows about a service."""
        self.cluster.run_until(lambda: self.cluster.status().admits)
        return next(one for one in self.cluster.status().services if one.name == name)

    @property
    def is_trimmed(self):
        """Whether the node lacks the beginning of the log."""
        return self.cluster.status().positions.start > 0

    @property
    def has_whole_log(self):
        """Whether the node or the store has the log from its beginning."""
        return bool(self.store) or not self.is_trimmed

    def cut(self):
        """Cut all connections."""
        self.cluster.cut_connections()

    def restart_node(self):
        """Kill the node, and start it again."""
        self.cluster.node.start()

    def trim(self):
        """Trim as much of the log as the cluster allows. With a store, the archiver copies it first."""
        cluster = self.cluster
        cluster.run_until(lambda: cluster.status().admits)
        floor = cluster.end_segment()
        if self.store:
            program = cluster.program("archiver")
            connection = replace(cluster.connection, stores=[self.store])
            process = ArchiverProcess(
                connection, ArchiverSettings(delay_s=0.1, report_bytes=1), environment=program.environment
            )
            program.run(process.turn)
            cluster.run_until(lambda: process.archivers[0].position >= floor)
            self.run(0.3)
            program.kill()
        if (holder := cluster.status().retention.holder) is not None:
            floor = min(floor, holder.position)
        cluster.requester.ask(FrameKind.TRIM_FLOOR, _native.encode_body(FrameKind.TRIM_FLOOR, floor=floor))
        self.run(0.2)
        self.story.tell(f"the log begins at {cluster.status().positions.start}")

    # Processes.

    def command(self, words):
        """Run a command line to its end."""
        program = self.cluster.program("command")
        try:
            with mock.patch.object(Admin.__init__, "__defaults__", (program.environment,)):
                return shell.run(words)
        finally:
            program.kill()

    def start(self, name, words, release, previous=()):
        """Run the command line of a replica in the image of a release; `previous` has the releases in `--previous`."""
        surcharge = release.rules.surcharge
        # The old code runs with the packages of the new image, in a module with another name.
        older = {
            one.version: [_load(one.source, surcharge, f"bank_{one.digest[:8]}_{surcharge}").Bank]
            for one in previous
        }
        digests = [one.digest for one in (release, *previous)]
        return self.start_in(_load(release.source, surcharge), "Bank", name, words, digests, older, surcharge)

    def start_in(self, module, machine, name, words, digests, older=None, packages=0):
        """Run the command line of a replica with a state machine of a module.

        Args:
            digests: Digests of its own code, and of the code in `--previous`.
            older: The state machines in `--previous`, by version.
            packages: Stands for the installed packages.
        """
        started, machines = [], [getattr(module, machine)]

        def run_service(settings, machines, *, is_stopping, on_start, **options):
            started.append((settings, machines, options))

        with mock.patch.multiple(
            "sequencer.service.program",
            load_machines=lambda _: machines,
            load_previous=lambda *_: older or {},
            run_service=run_service,
            Stopping=lambda *_, **__: _NEVER,
        ):
            self._is_starting = True
            result = self.command(words)
            self._is_starting = False
        if not started:
            raise Violation("advice works", f"{' '.join(words)} ends at once: {result.text}")
        self._replicas = [one for one in self._replicas if one.is_running]
        code = " ".join(digests)
        with (
            mock.patch.multiple(
                _identity,
                environment_digest=lambda _: str(packages),
                code_digest=lambda _: digests[0],
                _previous_digest=lambda: code,
            ),
        ):
            self._replicas.append(Replica(self, name, module, *started[0]))
        return self._replicas[-1]
