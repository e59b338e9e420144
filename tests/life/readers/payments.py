"""The real cluster of a reader, with the service that pays, and the commands of an administrator."""

import msgspec
from life.edges.cluster import Cluster
from life.edges.scripted_service import ScriptedService
from life.readers.world import Paid
from sequencer._native import encode_record
from sequencer._records._bodies import activating_bodies, read_record, replaced_body
from sequencer._records._reader_records import reader_group
from sequencer.client._facts import ReaderFacts, lookup_request
from sequencer.types import FrameKind

NAME = "report"
_SERVICE = ScriptedService(7, "payments", (), (Paid,))


class Payments(Cluster):
    """See the module's description.

    Attributes:
        paid: The message that a reader must get for each output, by position.
        founded: Number of frames up to the registration of the service.
    """

    def __init__(self, ground, ancestor=None, frames=(), snapshot=None):
        super().__init__(ground, ancestor, frames, snapshot)
        if ancestor is None:
            _SERVICE.register(self)
        self.founded = ancestor.founded if ancestor else len(self.frames)
        self.paid = {one.at: ancestor.paid[one.at] for one in frames if one.at in ancestor.paid}
        self.is_inactive_copy = False

    @property
    def ledger(self):
        """What the leader says about the reader."""
        found = self.hand().ask(FrameKind.CLUSTER_VERSION, lookup_request("reader", NAME))
        return msgspec.convert(found | {"data": bytes.fromhex(found["data"])}, ReaderFacts)

    def reports(self, begin=0):
        """Return the fields of the cursor records from a position on."""
        records = (read_record(one) for one in self.frames if one.at >= begin)
        return [one.fields for one in records if one is not None and one.name == "reader_cursor"]

    def cause(self):
        """Publish a command, and return its position."""
        return self.hand().publish(b"x")

    def emit(self, cause, paid):
        """Append an output, and return its position. After a restore, it may get the sequence of a lost one."""
        payload = b"\xc1" if paid.flaw == "decoder" else msgspec.msgpack.encode(paid)
        self.paid[at := _SERVICE.emit(self, cause, 301, payload)] = paid
        return at

    def emit_origin(self, cause, origin):
        """Append an origin."""
        _SERVICE.emit(self, cause, 0, msgspec.msgpack.encode(origin))

    def order(self, kind, position=0):
        """Give the reader an order."""
        body = encode_record("reader_order", name=NAME, kind=kind, position=position)[2]
        self.hand().command(FrameKind.CLUSTER_VERSION, body, source_id=reader_group(NAME))

    def close(self):
        """Record that another cluster replaces this one."""
        self.hand().ask(FrameKind.RETENTION, replaced_body())

    def activate(self):
        """Let the readers of a copy act."""
        self.is_inactive_copy = False
        for body in activating_bodies():
            self.hand().ask(FrameKind.RETENTION, body)
