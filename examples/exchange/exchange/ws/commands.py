"""Publishes commands of clients to the log.

The `clOrdId` of a command is its key. The gateway answers a duplicate of a decided command with the first decision,
ignores a duplicate of a pending command, and publishes any other command. Risk decides each key once, whatever the
gateway does (see messages.py).
"""

import asyncio
from collections import Counter
from typing import Final

from sequencer.errors import NotActiveError, RejectedError, RetryableError, SessionClosedError
from sequencer.gateway import Link
from sequencer.types import Position

from exchange.messages import CancelOrder, Kind, NewOrder, ReplaceOrder, Side
from exchange.ws.config import WsConfig
from exchange.ws.connection import Connection
from exchange.ws.protocol import Cancel, New, Problem, Repeat, Replace
from exchange.ws.view import View

Order = New | Cancel | Replace
_KINDS: Final = {"limit": Kind.LIMIT, "market": Kind.MARKET, "immediate": Kind.IMMEDIATE}
_SIDES: Final = {"buy": Side.BUY, "sell": Side.SELL}


class Commands:
    """See the module's description.

    Args:
        counts: Counters of events, by name.
    """

    def __init__(self, config: WsConfig, link: Link, view: View, counts: Counter[str]) -> None:
        self._config = config
        self._link = link
        self._view = view
        self._counts = counts
        self._role_epoch = 0
        self._under_way: dict[int, dict[int, asyncio.Future[Position]]] = {}
        """Commands published here that are not in the log yet, by account and by ascending key."""

    def begin(self, role_epoch: int) -> None:
        """Start publishing under a role epoch."""
        if role_epoch != self._role_epoch:
            # Commands that were published under an earlier role have been read by now, or will never be in the log. But
            # commands of the same role, which was only interrupted, are still in flight.
            self._role_epoch = role_epoch
            self._under_way.clear()

    def arrived(self, account: int, key: int) -> None:
        """Record that a command is in the log, whichever gateway published it."""
        self._under_way.get(account, {}).pop(key, None)

    def highest(self, account: int) -> int:
        """Return the highest key of an account that is in the log or in flight."""
        under_way = self._under_way.get(account)
        last = self._view.accounts.find(account).last_key
        return max(last, next(reversed(under_way))) if under_way else last

    def take(self, connection: Connection, said: Order) -> None:
        """Publish a command of a welcomed client, or send the reason for a refusal."""
        key, number = said.cl_ord_id, connection.account
        account, under_way = self._view.accounts.find(number), self._under_way.setdefault(number, {})
        if key in under_way or key in account.undecided:
            # The command is pending, and its decision will arrive as an execution.
            self._counts["repeats_under_way"] += 1
            return
        if key <= account.last_key and (decided := account.decided.get(key)) is not None:
            self._counts["repeats"] += 1
            # A client that has not received this execution yet gets it later, in order.
            if decided.seq <= connection.executions_to and self._link.may_speak:
                connection.send(Repeat(cl_ord_id=key, execution=decided))
            return
        highest = max(self.highest(number), connection.refused_to)
        if key <= highest:
            text = f"clOrdId {key} is not above {highest}, the highest one of the account"
            if key <= account.forgotten:
                text += ". It may have been decided, but this gateway no longer knows."
                connection.send(Problem(code="forgotten", message=text, cl_ord_id=key))
            else:
                text += ". It was skipped or refused, and is not in the log."
                connection.refuse(Problem(code="stale", message=text, cl_ord_id=key))
            return
        in_flight = len(under_way) + len(account.undecided)
        if in_flight >= self._config.in_flight_max:
            text = f"The account already has {in_flight} commands in flight."
            connection.refuse(Problem(code="in_flight", message=text, cl_ord_id=key))
            return
        try:
            future = self._link.publish(_command_of(said, number, connection.client))
        except NotActiveError:
            # All clients are put on hold before the next message.
            return
        except (RetryableError, RejectedError) as error:
            connection.refuse(Problem(code="not_taken", message=str(error), cl_ord_id=key))
        else:
            under_way[key] = future
            future.add_done_callback(lambda done: self._on_published(connection, key, done))

    def _on_published(self, connection: Connection, key: int, done: "asyncio.Future[Position]") -> None:
        error = None if done.cancelled() else done.exception()
        if error is None:
            return
        self._counts["not_taken"] += 1
        under_way = self._under_way.get(connection.account, {})
        if isinstance(error, SessionClosedError) or under_way.get(key) is not done:
            # Only the log knows the outcome, and the next active gateway will have read it. Or the client has sent the
            # command again, and the outcome of the new copy is not known yet.
            return
        del under_way[key]
        if isinstance(error, NotActiveError):
            # The role has ended, which the log will confirm soon. The client sends the command again after its next
            # `welcome`.
            return
        if connection.is_welcome and isinstance(error, RetryableError | RejectedError):
            connection.refuse(Problem(code="not_taken", message=str(error), cl_ord_id=key))


def _command_of(said: Order, account: int, client: int) -> NewOrder | CancelOrder | ReplaceOrder:
    match said:
        case New():
            return NewOrder(
                account,
                said.cl_ord_id,
                said.instrument,
                _SIDES[said.side],
                _KINDS[said.kind],
                said.quantity,
                said.price,
                said.cl_ord_id,
                client,
            )
        case Cancel():
            return CancelOrder(account, said.orig_cl_ord_id, said.cl_ord_id, client)
        case Replace():
            return ReplaceOrder(
                account, said.orig_cl_ord_id, said.quantity, said.price, said.cl_ord_id, client
            )
