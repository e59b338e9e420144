"""A model of one service as queues, with a clock that the test controls. The node's real `Evidence` reads it.

Inputs arrive in steps of a tenth of a second, and each replica works them off at the cost of their handler. Samples and
looks have their own phases. Like a real log, this one has frames that the service does not handle.
"""

import json
import random
from collections import deque
from dataclasses import dataclass, field

import msgspec
from sequencer.node.evidence import Evidence
from sequencer.node.status import decode_status
from sequencer.performance.samples import HandlerSample, ReplicaSample
from support.fakes.node import FakeNode, status_tree

BID, CANCEL, FOREIGN = 1, 2, 3
NAMES = {BID: "Auctions.bid", CANCEL: "Auctions.cancel"}
FRAME_BYTES = 64
STEP_S = 0.1
GIB = 2**30


@dataclass
class Replica:
    """One replica. `speed` is its share of a core; `factor` says how slow that core is."""

    number: int
    phase: int
    position: int = 0
    version: int = 1
    speed: float = 1.0
    factor: float = 1.0
    run: int = 1
    is_connected: bool = True
    is_sampling: bool = True
    is_halted: bool = False
    memory_bytes: float = 50 * 2**20
    copy_share: float = 0.0
    entries: float = 0
    waited_s: float = 0.0
    probes: int = 0
    probes_s: float = 0.0
    spent_s: float = 0.0
    queue: deque = field(default_factory=deque)
    totals: dict = field(default_factory=lambda: {schema: [0, 0.0] for schema in NAMES})


class Model:
    """See the module's description. Tests change `rates`, `costs`, `status` and the replicas between calls of `run`."""

    def __init__(self, seed=0, *, replicas=2, noise=0.1):
        self.random = random.Random(seed)  # noqa: S311
        self.noise = noise
        self.steps = 0
        self.end = FRAME_BYTES
        self.commit = None
        self.rates = {BID: 0.0, CANCEL: 0.0, FOREIGN: 0.0}
        self.costs = {BID: 0.001, CANCEL: 0.000_01}
        self.computing = 1.0
        """Part of the handlers' time that is CPU time."""
        self.inputs = {}
        self.late_bids = 0
        self.term = 1
        self.service = {"id": 7, "name": "auctions", "epoch": 1, "version": 1, "k": 0}
        self.status = {}
        self.free_bytes, self.log_start, self.log_may_grow_bytes = 100.0 * GIB, 0, 2**64 - 1
        self.replicas = {one: Replica(one, self.random.randrange(10)) for one in range(1, replicas + 1)}
        self.node = FakeNode()
        self.evidence = Evidence(self.node, reserve_bytes=0, clock=lambda: self.now_s)
        self.sent = []
        self.seen = []
        """Time and verdicts at each look."""

    @property
    def now_s(self):
        """Time since the start."""
        return self.steps * STEP_S

    def run(self, seconds, each_step=lambda: None):
        """Let time pass, and return the last `Performance`."""
        for _ in range(round(seconds / STEP_S)):
            self.steps += 1
            each_step()
            for schema, rate in self.rates.items():
                self.publish(schema, int(rate * STEP_S + self.random.random()))
            self.end += FRAME_BYTES
            for replica in self.replicas.values():
                self._work(replica)
                if replica.is_sampling and replica.is_connected and self.steps % 10 == replica.phase:
                    self._sample(replica)
            if self.steps % 10 == 0:
                self.look()
        return self.performance

    def publish(self, schema, count=1):
        """Append messages."""
        if count:
            for replica in self.replicas.values() if schema in NAMES else ():
                replica.queue.append([schema, self.end, count, self.now_s])
            self.end += count * FRAME_BYTES
            self.inputs[schema] = self.inputs.get(schema, (0, 0))[0] + count, self.end - FRAME_BYTES

    def look(self):
        """Let the node take its evidence."""
        connected = [
            {"replica": one.number, "is_active": True} for one in self.replicas.values() if one.is_connected
        ]
        positions = {
            "start": self.log_start,
            "snapshot": 0,
            "commit": self.commit or self.end,
            "durable": self.end,
            "end": self.end,
        }
        disk = {"free_bytes": int(self.free_bytes)}
        services = [self.service | {"connected": connected}]
        tree = status_tree(term=self.term, positions=positions, services=services, disk=disk) | self.status
        status = decode_status(json.dumps(tree).encode())
        # The node takes the samples a moment after its status.
        self.publish(BID, self.late_bids)
        self.node.taken = {
            "samples": [one | {"age_s": self.now_s - at_s} for at_s, one in self.sent],
            "inputs": [(schema, *one) for schema, one in self.inputs.items()],
            "log_may_grow_bytes": self.log_may_grow_bytes,
        }
        self.sent = []
        self.evidence.add(status)
        self.performance = self.evidence.performance(status)
        assert self.performance is not None, "the judge has raised an error"
        self.seen.append((self.now_s, self.performance.verdicts))

    def send(self, data):
        """Let a sample arrive."""
        sent = {
            "service": 7,
            "data": data,
            "time_ns": int(self.now_s * 1e9),
            "commit": self.commit or self.end,
        }
        self.sent.append((self.now_s, sent))

    def kinds(self, since_s=0.0):
        """Return the kinds of all verdicts since a time, each with its handler."""
        return {
            (one.kind, one.handler) for at_s, verdicts in self.seen if at_s >= since_s for one in verdicts
        }

    def first(self, kind):
        """Return the time of the first verdict of a kind, and that verdict."""
        return next((at_s, one) for at_s, verdicts in self.seen for one in verdicts if one.kind == kind)

    def _work(self, replica):
        commit = self.commit or self.end
        replica.spent_s += STEP_S * replica.speed
        while replica.queue and not replica.is_halted and replica.queue[0][1] < commit:
            head = schema, at, count, _ = replica.queue[0]
            cost_s = self.costs[schema] * replica.factor * self.random.lognormvariate(0, self.noise)
            done = min(count, int(replica.spent_s / cost_s))
            replica.spent_s -= done * cost_s
            replica.totals[schema][0] += done
            replica.totals[schema][1] += done * cost_s * self.computing
            head[1], head[2] = at + done * FRAME_BYTES, count - done
            if done < count:
                replica.position = head[1]
                replica.waited_s += STEP_S * (1 - replica.speed)
                return
            replica.queue.popleft()
        replica.spent_s = 0.0
        replica.position = min(commit, replica.queue[0][1]) if replica.queue else commit

    def _sample(self, replica):
        replica.probes, replica.probes_s = replica.probes + 1, replica.probes_s + 40e-6 * replica.factor
        is_running = replica.queue and replica.position < (self.commit or self.end) and not replica.is_halted
        sample = ReplicaSample(
            version=replica.version,
            replica=replica.number,
            run=replica.run,
            position=replica.position,
            schemas=tuple(NAMES),
            handlers=tuple(
                HandlerSample(NAMES[schema], schema, *one) for schema, one in replica.totals.items()
            ),
            running=NAMES[replica.queue[0][0]] if is_running else "",
            running_time_ns=int(replica.queue[0][3] * 1e9) if is_running else 0,
            is_halted=replica.is_halted,
            waited_s=replica.waited_s,
            probes=replica.probes,
            probes_s=replica.probes_s,
            memory_bytes=int(replica.memory_bytes),
            memory_limit_bytes=4 * GIB,
            copy_share=replica.copy_share,
            entries={
                "Auctions.ids": 2 * int(replica.entries),
                "Auctions.bids": int(replica.entries),
                "Auctions.fees": 9,
            },
        )
        self.send(msgspec.json.encode(sample).decode())
