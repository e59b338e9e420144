"""What a counterparty's settings forbid, whatever the mapping would make of it."""

from datetime import datetime
from typing import Final

from sequencer.fix._config import CounterpartyConfig
from sequencer.fix._message import UNSUPPORTED_TYPE, FixMessage, Refuse
from sequencer.fix._setup import Setup
from sequencer.fix._terms import Identity, Terms

_CANCELS: Final = frozenset({"F", "K", "Z", "q", "u"})
"""MsgType for an order, a list, quotes, many orders, and a cross. A late cancel still lowers the risk."""


def check_order(
    message: FixMessage, terms: Terms, config: CounterpartyConfig, setup: Setup, now_ns: int
) -> None:
    """Raise `Refuse` if an application message must not reach the mapping."""
    # Either the log or this gateway's file may be the newer one.
    if terms.dialect.copies or config.drop_copy_of:
        raise Refuse("This session is a drop copy. The message has no effect.", reason=UNSUPPORTED_TYPE)
    if config.sub_id or config.our_sub_id:
        # Any other SubID may name a trader.
        own = terms.identity
        named = Identity(own.ids, (message.get("SenderSubID", ""), message.get("TargetSubID", "")))
        if not own.overlaps(named) and setup.overlapping(named):
            raise Refuse("The SubIDs are those of another session. The message has no effect.")
    if (most_s := config.order_age_s_max) is not None and message.get("MsgType") not in _CANCELS:
        times = [
            one for one in map(message.get, ("OrigSendingTime", "SendingTime")) if isinstance(one, datetime)
        ]
        if not times or now_ns / 1e9 - min(times).timestamp() > most_s:
            raise Refuse(f"The message was first sent more than {most_s:g} s ago. It has no effect.")
