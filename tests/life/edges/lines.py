"""The way between the real client of a process and the real node. It delays events, and invents or changes none."""

from life.edges.ground import Process
from sequencer.client import Client
from sequencer.environment import Clock, Transport
from sequencer.errors import WindowFullError
from support.environment import immediate
from support.stepped.cluster import ADDRESS
from support.stepped.program import regroup

STORE = "s3://memory"


class Program(Process):
    """A process with connections to one cluster.

    Attributes:
        cut_until_s: Until then none of its connections carries anything.
        lags_until_s: The same for its subscriptions.
    """

    def __init__(self, cluster, name, *, has_stores=True):
        super().__init__(cluster.ground, name)
        self.cluster, self.cut_until_s, self.lags_until_s = cluster, 0.0, 0.0
        self.environment = immediate(_Clock(self.ground), _Transport(self))
        self.place = {"cluster": cluster.uuid, "addresses": (ADDRESS,)}
        self.stores = (STORE,) * has_stores
        self.client = Client(**self.place, stores=self.stores, environment=self.environment)

    def kill(self):
        """End the process. Its connections close, and what it has sent still arrives."""
        super().kill()
        for line in [one for one in self.cluster.lines if one.program is self]:
            line.close()


class _Clock(Clock):
    def __init__(self, ground):
        self.monotonic, self.sleep, self.time = ground.time, ground.spend, lambda: ground.now_ns() / 1e9


class _Transport(Transport):
    def __init__(self, program):
        self._program = program

    def connect(self, cluster, addresses, **_):
        return Line(self._program, self._program.cluster.node.connect(cluster, addresses))

    def open_store(self, url):
        return self._program.cluster.store


class Line:
    """A native client. Each line has delays of its own, so a reply may come before or after its frame.

    Invariant: only its driver and a kill close it. If the last reference did, the collector would decide when.
    """

    def __init__(self, program, native):
        self.program, self._native, self._cluster = program, native, program.cluster
        self._ground, self._turn, self._held = program.ground, None, []
        self._is_due = self._is_subscribed = False
        self._begins_s = 0.0

    def __getattr__(self, name):
        return getattr(self._native, name)

    # For the event loop and the cluster.

    def watch(self, turn):
        """Call the turn of a driver when bytes may have arrived."""
        self._turn = turn
        self._cluster.lines[self] = None

    def unwatch(self):
        """Stop that, because the driver pauses or closes."""
        driver, self._turn = self._turn.__self__, None
        self._ground.after(0, lambda: driver._is_open or self.close())

    def close(self):
        """Close the connection."""
        self._native = None
        self._cluster.lines.pop(self, None)
        self._cluster.wake()

    def wake(self):
        """The node has used the network."""
        if not self._is_due:
            self._is_due = True
            self.program.run(self._ground.call_later, self._ground.delay_s(), self._receive)

    def _receive(self):
        self._is_due = False
        if self._turn is not None:
            self._turn()

    def _blocked_s(self):
        lags_until_s = self.program.lags_until_s if self._is_subscribed else 0
        return max(self.program.cut_until_s, lags_until_s, self._begins_s) - self._ground.time()

    # The methods of the native client that differ.

    def fileno(self):
        """Return the argument for `Ground.add_reader`."""
        return self

    def subscribe(self, *arguments, **options):
        """Replace the subscription. A further one of a process, as for a repair, may take long to begin."""
        others = [one for one in self._cluster.lines if one.program is self.program and one._turn]
        if not self._is_subscribed and any(one._is_subscribed for one in others):
            self._ground.counts["further subscriptions"] += 1
            self._begins_s = self._ground.time() + self._ground.dice.choice((0, 0, 0.5))
        self._is_subscribed, self._held = True, []
        self._native.subscribe(*arguments, **options)

    def publish(self, *arguments, **options):
        """Put a message into the window. If it is the one to refuse, the log is full behind those in front of it."""
        cluster = self._cluster
        # With unread replies, the native client would learn of a refusal before its caller does.
        if cluster.refuses_in == 0 and cluster.is_up and not self._is_due and self._blocked_s() <= 0:
            self._held += self._native.poll(0)
            cluster.refuse_next()
        elif cluster.refuses_in > 0:
            cluster.refuses_in -= 1
        try:
            return self._native.publish(*arguments, **options)
        except WindowFullError:
            self._ground.counts["full windows"] += 1
            raise

    def poll(self, _):
        """Send and receive. A batch of frames may come in pieces."""
        if self._blocked_s() > 0:
            return []
        events = self._held if self._held and self._is_subscribed else self._held + self._exchange()
        self._held, dice = [], self._ground.dice
        if len(events) == 1 and events[0][0] == "frames" and dice.random() < 0.5:
            events = regroup(events, dice.choice((1, 2, 3, 10)))
            if len(events) > 1:
                events, self._held = events[:1], [(*events[1][:4], b"".join(it[4] for it in events[1:]))]
        if self._is_subscribed and events:
            self.wake()
        return events

    def _exchange(self):
        node = self._cluster.synced()
        traffic, events = node.traffic, self._native.poll(0)
        if node.traffic != traffic:
            self._cluster.wake()
        for event in events:
            if event[0] == "refused":
                self._ground.counts[f"refusals: {event[-1][0]}"] += 1
        return events

    def due_s(self):
        """Return the time until the next poll."""
        return blocked_s if (blocked_s := self._blocked_s()) > 0 else self._native.due_s()
