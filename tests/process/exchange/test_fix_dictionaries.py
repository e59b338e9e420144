"""Every event of the exchange becomes a message that fits the standard dictionary of its version of FIX.

The dictionaries are those of QuickFIX/J, and our codec checks the messages. `test_serve.py` has QuickFIX/J itself.
"""

import itertools

import pytest
from exchange.fix.messages import UNFIT, Event, FixCancelRefused, FixReport, Refusal, Status, Terms
from exchange.messages import PRICE_MAX, QUANTITY_MAX
from sequencer.fix._dictionary import pack, unpack
from support.exchange.fix_wire import HEADER, to_wire
from support.fix import jars
from support.fix.wire import frame


@pytest.mark.parametrize("version", ["FIX.4.2", "FIX.4.4", "FIXT.1.1"])
def test_every_event_fits_the_standard_dictionary(version):
    standard = unpack(pack(jars.dictionaries(version)).data)
    good, bad = Terms("ABC", "1", "2", "3", QUANTITY_MAX, PRICE_MAX), Terms("?", "9", "?", "?", UNFIT, UNFIT)
    events = [
        FixReport(1, "acme", 7, 0, event, "B", good, 5, status, 1, filled, filled * 7, "A", filled, 7)
        for event, status, filled in itertools.product(Event, Status, (0, 3))
        if event is not Event.TRADED or status in (Status.PARTLY_FILLED, Status.FILLED)
    ]
    for refusal in Refusal:
        events.append(FixReport(1, "acme", 7, 0, Event.REJECTED, "B", bad, refusal=refusal))
        events += [FixCancelRefused(1, "acme", 0, kind, refusal, "B", "A") for kind in (False, True)]
    for event in events:
        assert standard.decode(to_wire(event, version))["ClOrdID"] == "B"
    with pytest.raises(ValueError, match=r"150|ExecType"):
        standard.decode(frame(version, f"35=8|{HEADER}37=1|17=1|150=?|39=0|55=A|54=1|151=0|14=0|6=0|"))
