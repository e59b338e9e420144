"""Encodes events of the exchange with its FIX mapping and dictionary, without a session."""

from exchange.fix.gateway import Orders
from exchange.fix.messages import FixReport
from exchange.fix.processes import DICTIONARY
from sequencer.fix import Counterparty
from sequencer.fix._dictionary import pack, unpack
from support.fix.wire import frame

HEADER = "34=2|49=A|56=B|52=20250615-15:06:40.000|"
OURS = unpack(pack([DICTIONARY]).data)


def to_wire(event, version="FIX.4.4") -> bytes:
    """Return the whole message for a report, or for the refusal of a cancel."""
    method = Orders().report if isinstance(event, FixReport) else Orders().cancel_refused
    message = method(event, Counterparty(name="acme", version=version))
    code, body = OURS.encode(message.type, message)
    return frame(version, f"35={code.decode()}|{HEADER}{body.decode('latin-1')}")
