"""Gateways connect external clients with the log. In a group, one gateway is active and the others are warm.

This package contains the parts that all protocols share: the choice of the active gateway, its lease, and state that
follows the log. A protocol (WebSocket, FIX) is a class derived from `Gateway`. docs/internals/gateways.md has the
invariants.
"""

from sequencer.gateway._gateway import Gateway, Link, LogMessage, Note
from sequencer.gateway._host import GatewayHost
from sequencer.gateway._run import run_gateway
from sequencer.gateway._settings import GatewaySettings
from sequencer.gateway._states import DemoteReason, GatewayState
from sequencer.gateway._typed_state import State
from sequencer.state_machine.notices import Notice, Reply

__all__ = [
    "DemoteReason",
    "Gateway",
    "GatewayHost",
    "GatewaySettings",
    "GatewayState",
    "Link",
    "LogMessage",
    "Note",
    "Notice",
    "Reply",
    "State",
    "run_gateway",
]
