"""The cost of a transfer in the benchmark's ledger, in Python calls. The kernel is real, and its log is in memory."""

from types import SimpleNamespace

from msgspec.msgpack import Decoder, encode
from sequencer._native import encode_body
from sequencer._records._rules import Rules
from sequencer.state_machine import Kernel, _routes, _row_codec, _running_context
from sequencer.types import FrameKind
from support.python_calls import PythonCalls

from bench.kernel import Log
from bench.ledgers.hot_account import Bank
from bench.ledgers.service import OPEN, TRANSFER, Open, Transfer, name_of


def counted_decoder(kind):
    """Return a decoder whose calls count, which those from native code to `msgspec` would not."""
    return SimpleNamespace(decode=lambda data: Decoder(kind).decode(data))


def test_a_transfer_needs_four_python_calls_and_no_decoder(monkeypatch):
    for module, name in ((_routes, "Decoder"), (_running_context, "Decoder"), (_row_codec, "decoder_of")):
        monkeypatch.setattr(module, name, counted_decoder)

    class Counted(Bank, name="bank", atomic=True):
        pass

    def frames(schema, messages):
        fields = {"source_id": 9, "schema_id": schema, "schema_version": 1}
        return log.write((FrameKind.MESSAGE, encode(one), fields) for one in messages)

    kernel, log, kind = Kernel([Counted], service=1, version=1), Log(), FrameKind.SERVICE_REGISTRATION
    body = encode_body(kind, version=1, hold_bytes_max=0, tick_ns=0, agree=1, name="bank")
    kernel.apply_frames(*log.write([(kind, body, {"source_id": 1, "schema_version": Rules.EXACT})]))
    kernel.apply_frames(*frames(OPEN, [Open(0, 2)]))
    transfers = frames(TRANSFER, (Transfer(str(key), name_of(0), name_of(1), 1) for key in range(1000)))
    with PythonCalls() as calls:
        kernel.apply_frames(*transfers)
    assert kernel.machine(Counted).accounts["fees"].cents == 1000
    # The validator, the handler, and `get` and `put` of the keys.
    assert calls.count // 1000 == 4
