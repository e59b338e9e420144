"""A service whose outputs a history chooses, also those that no state machine would emit. The node checks them."""

from typing import NamedTuple

from sequencer._records._bodies import OwnerKind, schema_body, service_body
from sequencer.catalogue.declaring import entries_of
from sequencer.catalogue.values import Part, Use, declaration_body
from sequencer.state_machine import schema_of
from sequencer.types import FrameKind


def register_schema(cluster, schema_id, owner_kind=OwnerKind.CLASS, owner=0):
    """Give a schema to an owner, by default to the clients."""
    body = schema_body(schema_id=schema_id, version=1, owner_kind=owner_kind, owner=owner)
    answer = cluster.hand().ask(FrameKind.SCHEMA_REGISTRATION, body)
    assert "refusal" not in answer, answer


class ScriptedService(NamedTuple):
    """A service, with the classes of its messages."""

    id: int
    name: str
    handles: tuple
    emits: tuple

    def register(self, cluster):
        """Register and declare it, as its first replica does."""
        body = service_body(name=self.name, version=1, hold_bytes=1, tick_ns=0, agree=1, reads_archive=True)
        cluster.hand().command(FrameKind.SERVICE_REGISTRATION, body, source_id=self.id)
        for one in self.handles:
            register_schema(cluster, schema_of(one, "").schema_id)
        for one in self.emits:
            register_schema(cluster, schema_of(one, "").schema_id, OwnerKind.SERVICE, self.id)
        uses = dict.fromkeys(self.handles, Use.HANDLES) | dict.fromkeys(self.emits, Use.EMITS)
        part = Part("service", self.name, tuple(it for one in uses.items() for it in entries_of(*one)))
        cluster.hand().command(FrameKind.CLUSTER_VERSION, declaration_body(part, epoch=1), source_id=self.id)

    def emit(self, cluster, cause, schema_id, payload):
        """Append the next output, and return its position. The log must have room."""
        client, sequence = self._client(cluster), getattr(self._last(cluster), "source_sequence", 0) + 1
        client.send_outputs(1, sequence, [(schema_id, int(schema_id > 0), cause, payload)])
        events, last = client.poll(0), self._last(cluster)
        assert getattr(last, "source_sequence", 0) == sequence, events
        return last.at

    def report(self, cluster, *, has_halted):
        """Report to the present leader whether it has halted."""
        client = self._client(cluster)
        client.report_halt(cluster.end * has_halted, "a handler has failed" * has_halted)
        client.poll(0)

    def _last(self, cluster):
        own = (one for one in reversed(cluster.frames) if one.source_id == self.id)
        return next((one for one in own if one.kind == FrameKind.OUTPUT), None)

    def _client(self, cluster):
        def prepare(hand):
            hand.client.open_outputs(self.id, replica=1)
            hand.client.open_queries(1)
            hand.next_event("outputs_wanted")

        return cluster.hand(self.name, prepare).client
