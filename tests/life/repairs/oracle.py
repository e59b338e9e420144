"""The books that the broker must have. They follow from the decisions in the log, and from who has computed each epoch.

This shares no code with the product's repair, and runs no state machine.
"""

import math
from collections import defaultdict
from typing import NamedTuple

import msgspec
from sequencer._records._switch_records import Converted, SwitchKind, SwitchRecord, read_frame
from sequencer.state_machine.notices import Reply, read_notice
from sequencer.types import FrameKind
from support.machines import broker
from support.machines.broker import Account, Booked, Charged, Statement, Trade


class Booking(NamedTuple):
    """A decision in the log. A timer fires in front of the input at its position, so it has the lower `rank`."""

    position: int
    rank: int
    epoch: int
    kind: str
    account: str
    cents: int = 0


class Epoch(NamedTuple):
    """An epoch that has begun; `repairs` is the first epoch that its first state has computed again."""

    version: int
    start: int = 0
    repairs: int | None = None


class Books:
    """Reads the log, and computes the state.

    Attributes:
        rules: `Rules` of each version; the caller adds them.
        answers: The answers that the handler has given to each key.
        replies: Key and answer of each reply.
        ids: Ids of all bookings.
    """

    def __init__(self):
        self.rules, self.epochs, self.bookings = {}, {1: Epoch(1)}, []
        self.answers, self.replies, self.ids = {}, [], []
        self._trades, self._switch, self.position = {}, None, 0

    def read(self, log):
        """Take the frames that are new."""
        for frame in log.frames(self.position):
            self.position = frame.end
            if frame.kind == FrameKind.MESSAGE and frame.schema_id == broker.TRADE:
                self._trades[frame.at] = msgspec.msgpack.decode(frame.payload, type=Trade)
            elif frame.kind == FrameKind.OUTPUT:
                self._take_output(frame)
            elif frame.kind == FrameKind.CLUSTER_VERSION:
                self._take_record(read_frame(frame))
        return self

    def _take_record(self, record):
        if isinstance(record, SwitchRecord):
            self._switch = record
        elif isinstance(record, Converted):
            is_repair = self._switch.kind is SwitchKind.REPAIR
            named = (int(one[6:]) for one in self._switch.may_lose if one.startswith("epoch-"))
            self.epochs[record.epoch] = Epoch(record.version, record.start, min(named) if is_repair else None)

    def _take_output(self, frame):
        schema, cause, trade = frame.schema_id, frame.cause, self._trades.get(frame.cause)
        if schema == broker.CHARGED:
            account = msgspec.msgpack.decode(frame.payload, type=Charged).account
            self.bookings.append(Booking(cause, 0, frame.epoch, "charged", account))
        elif schema == broker.REBATE:
            self.bookings.append(Booking(frame.at, 1, frame.epoch, "rebate", trade.account))
        elif schema in (broker.BOOKED, broker.DECLINED):
            kind = "booked" if schema == broker.BOOKED else "declined"
            self.bookings.append(Booking(cause, 1, frame.epoch, kind, trade.account, trade.cents))
            self.answers.setdefault(trade.request.key, []).append(frame.payload)
            if schema == broker.BOOKED:
                self.ids.append(msgspec.msgpack.decode(frame.payload, type=Booked).booking)
        else:
            reply = read_notice(schema, frame.schema_version, frame.payload)
            if isinstance(reply, Reply) and reply.answer is not None and reply.answer[0]:
                self.replies.append((reply.key, reply.answer[2]))

    def computed_by(self, epoch):
        """Return the rules whose values the state has for an epoch."""
        later = [one for number, one in self.epochs.items() if one.repairs and one.repairs <= epoch < number]
        return self.rules[(later[-1] if later else self.epochs[epoch]).version]

    def fold(self, since=None, rules=None, upto=math.inf):
        """Return the state, and the trades that would be decided otherwise; optionally after one more repair."""
        balances, trades, fees, others = {}, defaultdict(int), 0, []
        for one in sorted((one for one in self.bookings if one.position <= upto), key=lambda one: one[:2]):
            fee, fault = rules if since and one.epoch >= since else self.computed_by(one.epoch)
            if one.kind in ("booked", "declined"):
                is_overdrawn = one.cents < 0 and balances.get(one.account, 0) + one.cents < 0
                is_declined = is_overdrawn or (fault, one.cents) == ("declines", broker.UNLUCKY)
                others += [one.position] * (is_declined != (one.kind == "declined"))
            if one.kind != "declined":
                fee = -(fee // 2) if one.kind == "rebate" else fee
                balances[one.account] = balances.get(one.account, 0) + one.cents - fee
                trades[one.account] += (one.kind == "booked") * (1 + (fault == "drifts"))
                fees += fee
        return Statement(
            [(name, Account(balances[name], trades[name])) for name in sorted(balances)], fees
        ), others

    def with_other_fees(self, since, fee):
        """Return the epochs behind one that have charged another fee."""
        charged = {
            one.epoch for one in self.bookings if one.kind in ("booked", "charged") and one.epoch > since
        }
        return {one for one in charged if self.rules[self.epochs[one].version].fee != fee}

    def version_of_base(self, epoch):
        """Return the lowest version that can read the state with which an epoch has begun."""
        own, before = self.epochs[epoch], [one for number, one in self.epochs.items() if number < epoch]
        return own.version if own.repairs else min(one.version for one in (own, *before[-1:]))

    def would_undo(self, since):
        """Return whether the base of an epoch has values that a later repair has corrected."""
        return any(one.repairs and one.repairs < since < number for number, one in self.epochs.items())
