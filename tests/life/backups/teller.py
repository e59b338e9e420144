"""The client of the bank in one cluster. It never waits, and notes when each message was acknowledged."""

import struct

import msgspec
from life.log_facts import SERVICE
from life.releases import AUDIT, DEPOSIT, HOLD
from sequencer.errors import SequencerError


class Teller:
    """Publishes messages. If its session ends, the next message opens another one.

    Attributes:
        acknowledged: Position of each acknowledged message, and the reading of the clock at that moment.
        waiting: Number of messages whose fate is not known yet.
        refusals: Kinds of the refusals, and of the reasons for lost connections.
    """

    def __init__(self, system, name, cluster):
        self._system, self._name, self._cluster = system, name, cluster
        self._process, self._client, self._queued, self._sessions = None, None, [], 0
        self.acknowledged, self.waiting, self.refusals = [], 0, set()

    def deposit(self, name="ann", cents=5):
        """Publish a deposit."""
        self.publish(msgspec.msgpack.encode({"name": name, "cents": cents}), DEPOSIT)

    def hold(self, name, cents, seconds):
        """Publish a message that sets a timer."""
        self.publish(msgspec.msgpack.encode({"name": name, "cents": cents, "seconds": seconds}), HOLD)

    def audit(self):
        """Publish a sequenced query, whose answer shows the whole state."""
        self._send(lambda client: client.query(SERVICE, b"\x80", schema_id=AUDIT, schema_version=1))

    def publish(self, payload, schema=0):
        """Publish any message."""
        self._send(lambda client: client.publish(payload, schema_id=schema, schema_version=int(schema > 0)))

    def close(self):
        """End the session's process."""
        process, self._process, self._client, self._queued, self.waiting = self._process, None, None, [], 0
        if process is not None:
            self._system.kill(process)

    def _send(self, send):
        if self._client is not None:
            try:
                send(self._client)
            except SequencerError:
                self.close()
        if self._client is None:
            self._queued.append(send)
            self._process = self._process or self._system.start(f"teller of {self._name}", self._run)
        self.waiting += 1

    def _run(self):
        self._sessions += 1
        client = self._client = self._system.connect(self._cluster, ())
        name = f"teller-{self._name}-{self._sessions}"
        client.open_session(name, timeout_s=3600, window_messages=4096, window_bytes=1 << 20)
        while self._queued:
            self._queued.pop(0)(client)
        while True:
            for event in client.poll(60.0):
                match event:
                    case ("admitted", _, _, positions):
                        self.waiting -= len(positions) // 8
                        now_s = self._system.time()
                        self.acknowledged += [(at, now_s) for (at,) in struct.iter_unpack("<Q", positions)]
                    case ("refused", _, count, why):
                        self.waiting -= count
                        self.refusals.add(why[0])
                    case ("session_lost" | "open_refused", *_, why):
                        self.refusals.add(why[0])
                        self.close()
                    case ("disconnected", _, _, kind, _):
                        self.refusals.add(kind)
