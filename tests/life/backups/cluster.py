"""One cluster of a history: its node, its archiver and replicas, its client, and the oracle's view of its log."""

import json
import shutil
from functools import cache, cached_property
from itertools import pairwise

import msgspec
from life.backups import stamps
from life.backups.family import Log
from life.backups.teller import Teller
from life.by_hand import COMMON
from life.log_facts import NAME, LogFacts
from life.properties import Properties
from life.releases import DEPOSIT, Release, Rules, next_release
from life.story import require
from sequencer import _native
from sequencer._records._bodies import read_record
from sequencer.node.config import Founder, NodeConfig
from sequencer.node.config_file import config_to_json
from sequencer.node.status import decode_status
from sequencer.types import FrameKind, service_id
from support.stepped import admin_endpoint
from support.stepped.cluster import ADDRESS, SMALL_LIMITS

ANSWER_S = 10.0
"""Time within which a service answers, also from an empty disk."""
STAMPS = service_id(stamps.NAME)
_TOLD = (FrameKind.RETENTION, FrameKind.TRIM_FLOOR, FrameKind.CLUSTER_VERSION, FrameKind.SNAPSHOT_MARKER)


@cache
def _releases(has_tables):
    found = [Release(1, Rules(has_tables=has_tables))]
    for change in ("shape", "fee", "points", "shape"):
        found.append(next_release(found[-1], change, len(found) + 1, found))
    return found


def make_config(cluster, data, directory="/stepped"):
    """Return the configuration of the only node of a cluster."""
    fields = {"cluster": cluster, "node": 1, "data": data, "directory": str(directory), "listen": ADDRESS}
    return NodeConfig(**fields, insecure=True, founders=(Founder(id=1, data=data),), limits=SMALL_LIMITS)


class Cluster:
    """A cluster of one node. `start` starts that node.

    Attributes:
        stores: URLs that its archiver and its replicas get.
        logs: Each history of its log, the present one last. There is a further one behind each lost tail.
        facts: What its log says about the bank.
        replicas: Process of each version of the bank, and under 0 that of the second service.
        closed_at: From this position on, its log must have no message or output; None if it may act.
    """

    def __init__(self, ground, name, config, stores=(), node=None):
        self._ground, self._system, self.name, self.config = ground, ground.system, name, config
        self.uuid, self.stores = str(config.cluster), list(stores)
        self.node = node or _native.SteppedNode(config_to_json(config), self._system.dice.getrandbits(32))
        self.flags = ["--node", f"{name.lower()}.example:7401"]
        self.teller = Teller(self._system, name, self.uuid)
        self.logs, self.replicas, self.archiver = [], {}, None
        self.is_alive, self.closed_at, self.acknowledged_from = False, None, 0
        self.is_copy, self.is_drill, self.reserved_in = False, False, None
        self.erased_in = set()
        """Stores that were emptied, and so have lost the reservation of its start."""

    def __str__(self):
        return f"cluster {self.name}"

    # The node.

    def start(self, files=None, parent=None, position=None):
        """Start the node: with an empty log, or with files that continue a log from a position or from their end."""
        node, system = self.node, self._system
        if files is not None:
            node.put_disk(config_to_json(self.config), list(files.items()))
        system.add_node(self.uuid, node)
        system.servers[self.flags[1]] = self._serve_admin
        self.is_alive = True
        node.start()
        end = self.status().positions.end
        self._follow(Log(parent, end if position is None else position, start=end))
        self.wait_for_leader()
        if (status := self.status()).cluster_version < status.supported_version:
            node.command(json.dumps({"do": "finalize", "version": status.supported_version}).encode(), 1.0)

    def wait_for_leader(self):
        """Run until the node leads."""
        for _ in range(100):
            if self.status().admits:
                return
            self._ground.run(0.05)
        require(False, "no crash", f"the node of {self} does not lead")

    def status(self):
        """Return the status of the node."""
        return decode_status(self.node.status())

    def image(self):
        """Return the files of the node's disk."""
        return {name: self.node.file(name) for name in self.node.file_names()}

    def destroy(self):
        """Lose the node, and all processes with their disks."""
        if self.is_alive:
            self.read()
            self.is_alive = False
            self.node.kill()
            del self._system.servers[self.flags[1]]
            self.teller.close()
            self.kill_archiver()
            self.wipe_replicas()

    @cached_property
    def _admin(self):
        surface = admin_endpoint.make_surface(self.node, self._system.sleep)
        return surface, admin_endpoint.make_application(surface, None)

    def _serve_admin(self, *request):
        surface, application = self._admin
        surface.watch.hear()
        return admin_endpoint.call(application, *request)

    # The log.

    @property
    def log(self):
        """The present history of its log, up to the commit position."""
        self.read()
        return self.logs[-1]

    def _follow(self, log):
        self.logs.append(log)
        self._taken, self._term, self._checked = 0, None, log.inherited
        self.facts = LogFacts(self.releases[0], self._take_frames, lambda *_: None)
        self.facts.started = [(0, one) for one in self.releases]
        self._properties = Properties(self.facts, self.releases[0])

    def read(self):
        """Read the frames that were committed since the last call."""
        log = self.logs[-1]
        if not (self.is_alive and (data := self.node.committed(log.end))):
            return
        if self._term is None:
            first, self._term = self.node.first_committed
            earlier = _native.decode_frames(self.node.committed(first), at=first, previous_term=self._term)
            self._term = next((one.term for one in reversed(earlier) if one.end <= log.end), self._term)
        frames = _native.decode_frames(data, at=log.end, previous_term=self._term)
        self._term = frames[-1].term
        log.append(frames, data)
        for frame in frames:
            if frame.kind in _TOLD:
                self._tell(frame)

    def _tell(self, frame):
        story, kind = self._ground.story, FrameKind(frame.kind)
        name, fields = read_record(frame) or (kind.name.lower(), _native.decode_body(kind, frame.payload))
        if not name.startswith(("export", "switch")):
            at_s = story.now_s() + (frame.timestamp_ns - self._system.wall_ns) / 1e9
            story.tell(f"log of {self.name} at {frame.at}: {name} {fields}", at_s=at_s)

    def _take_frames(self):
        frames = self.log.frames[self._taken :]
        self._taken += len(frames)
        return frames

    def check(self):
        """Compare the outputs of both services with the oracle, and check that a closed cluster does nothing."""
        self._properties.wishes.update(one.version for one in self.releases)
        self._properties.check()
        deposits, stamped = self.stamps()
        numbers = [(cause, fields["number"]) for cause, fields in stamped]
        right = [(at, number) for number, at in enumerate(deposits[: len(stamped)], 1)]
        require(numbers == right, "books are right", f"{self} has the stamps {numbers}, instead of {right}")
        ids = [fields["id"] for _, fields in stamped]
        require(all(a < b for a, b in pairwise(ids)), "one meaning", f"{self} has given the ids {ids}")
        require(
            max(ids, default=0) < 2**53,
            "ids stay numbers",
            f"JSON has no numbers for the ids {ids} of {self}",
        )
        if self.closed_at is not None:
            late = self.log.frames[self.log.count_before(self.closed_at) :]
            acts = [one.at for one in late if one.kind in (FrameKind.MESSAGE, FrameKind.OUTPUT)]
            require(
                not acts, "one cluster acts", f"{self} was replaced, and has messages or outputs at {acts}"
            )

    def stamps(self):
        """Return the positions of the deposits that the second service must stamp, and its outputs."""
        deposits, stamped, is_registered = [], [], False
        for frame in self.log.frames:
            if frame.source_id == STAMPS and frame.kind == FrameKind.SERVICE_REGISTRATION:
                is_registered = True
            elif frame.source_id == STAMPS and frame.kind == FrameKind.OUTPUT:
                stamped.append((frame.cause, msgspec.msgpack.decode(frame.payload)))
            elif is_registered and frame.kind == FrameKind.MESSAGE and frame.schema_id == DEPOSIT:
                deposits.append(frame.at)
        return deposits, stamped

    @property
    def has_stamps(self):
        """Whether the second service is registered."""
        return any(one.source_id == STAMPS for one in self.log.frames)

    def is_acknowledging(self, seconds=1.0):
        """Make a deposit, and return whether it is acknowledged."""
        teller, before = self.teller, len(self.teller.acknowledged)
        # The first one may find that its session has expired.
        for _ in range(2):
            teller.deposit()
            self._ground.run(seconds, lambda: not teller.waiting)
            if len(teller.acknowledged) > before:
                return True
        return False

    def answers(self, seconds=ANSWER_S):
        """Make a deposit and an audit; return whether both services answer them, and all before them, in time."""
        seen, end_s = -1, self._system.monotonic() + seconds

        def is_answered():
            nonlocal seen
            if seen == (seen := len(self.log.frames)):
                return False
            deposits, stamped = self.stamps() if 0 in self.replicas else ((), ())
            return len(self.facts.read().outputs) >= len(self.facts.books().outputs) and len(stamped) >= len(
                deposits
            )

        while not self.is_acknowledging():
            if self._system.monotonic() > end_s:
                return False
            self._ground.run(0.1)
        self.teller.audit()
        self._ground.run(1.0, lambda: not self.teller.waiting)
        has_answered = self._ground.run(end_s - self._system.monotonic(), is_answered)
        self.check()
        return has_answered

    # Processes.

    @property
    def releases(self):
        """The releases of the bank, by their versions from 1 on."""
        return _releases(self._ground.setting.has_tables)

    @property
    def store_flags(self):
        """Options that name its stores."""
        return [word for url in self.stores for word in ("--store", url)]

    def start_replica(self, version, keys):
        """Start a version of the bank, or with 0 the second service. A running replica is stopped first."""
        if version in self.replicas:
            self._ground.stop(self.replicas[version])
        release = self.releases[version - 1] if version else None
        words = ["run", "stamps:Stamps", "--name", stamps.NAME]
        if release is not None:
            words = ["canary", "start"] if version > 1 else ["run"]
            words += ["bank:Bank", "--name", NAME, "--version", version, "--replica", version, *COMMON]
            words += [word for one in release.expected for word in ("--expect", f"{one}=intended")]
        words += ["--replicas", 1, "--state", self._state(version), *self.store_flags, *self.flags]
        name = f"{self.name}/{f'bank {version}' if version else stamps.NAME}"
        self.replicas[version] = self._ground.start(name, ["service", *words], keys, release)

    def start_replicas(self, keys):
        """Start the replicas that the log needs, in place of all that run."""
        active = self.facts.books().release.version
        needed = [active, *[active + 1] * (self.facts.pending is not None), *[0] * self.has_stamps]
        for process in self.replicas.values():
            process.is_stopping = True
        for version in sorted(self.replicas.keys() - needed):
            self._ground.stop(self.replicas.pop(version))
        for version in needed:
            self.start_replica(version, keys)

    def wipe_replicas(self, *versions):
        """Kill some replicas, by default all, and delete their disks."""
        for version in versions or list(self.replicas):
            self._system.kill(self.replicas.pop(version))
            shutil.rmtree(self._state(version), ignore_errors=True)

    def _state(self, version):
        return self._ground.directory / f"{self.name}-replica-{version}"

    def start_archiver(self, keys, stores=None):
        """Start an archiver, and return its process. Without `stores`, it replaces the cluster's own."""
        setting = self._ground.setting
        words = ["backup", "archiver", "--delay", setting.delay_s, "--report-mib", 0.01, *self.flags]
        words += ["--recovery-window", f"{setting.window_days}d"] * bool(setting.window_days)
        if stores is not None:
            flags = [word for url in stores for word in ("--store", url)]
            return self._ground.start(f"{self.name}/second archiver", [*words, *flags], keys)
        self.kill_archiver()
        words += [*self.store_flags, "--metrics", "127.0.0.1:9100"]
        self.archiver = self._ground.start(f"{self.name}/archiver", words, keys)
        return self.archiver

    def kill_archiver(self):
        """Send SIGKILL to its archiver."""
        if self.archiver is not None:
            self._system.kill(self.archiver)
        self.archiver = None

    @property
    def is_archiving(self):
        """Whether its archiver runs."""
        return self.archiver is not None and self.archiver.is_running

    def archiver_status(self):
        """Return the answer to `GET /v1/backup`; None if no archiver listens."""
        serve = getattr(self.archiver, "serve", None) if self.is_archiving else None
        return serve and json.loads(serve("GET", "/v1/backup").body)
