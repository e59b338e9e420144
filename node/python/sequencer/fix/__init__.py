"""A FIX acceptor whose sessions are facts of the log, so that they survive the loss of any gateway or node.

This package contains the gateway, and the classes with which an application maps FIX messages to those of its service.
The codec and the session logic are in the crate `sequencer-fix`. docs/internals/fix.md has the invariants.
"""

from sequencer.fix._admin import FixAdmin, SessionChange
from sequencer.fix._config import CounterpartyConfig, FixConfig, TlsConfig
from sequencer.fix._gateway import FixGateway
from sequencer.fix._history import LoggedMessage, MessageFilter, read_day
from sequencer.fix._mapping import Mapping, receives, sends
from sequencer.fix._message import Counterparty, FixMessage, Refuse
from sequencer.fix._schedule import Schedule
from sequencer.fix._status import GatewayStatus, SessionStatus

__all__ = [
    "Counterparty",
    "CounterpartyConfig",
    "FixAdmin",
    "FixConfig",
    "FixGateway",
    "FixMessage",
    "GatewayStatus",
    "LoggedMessage",
    "Mapping",
    "MessageFilter",
    "Refuse",
    "Schedule",
    "SessionChange",
    "SessionStatus",
    "TlsConfig",
    "read_day",
    "receives",
    "sends",
]
