"""The reference counterparty: a FIX initiator that shares no code with the product."""

from life.edges.ground import dice_of
from life.fix.desk import BAD_SYMBOLS, BREAK_S, PASSWORD
from life.fix.wire import seal, stamp, take_messages
from life.story import require

ORDERLY = "the session is orderly"


class Peer:
    """Keeps its numbers and its orders through all connections, and reconnects by itself.

    Args:
        connect: Returns a pipe to a gateway for a client; None if no port is open.
        audit: Is told of each order, application message and Logout.

    Attributes:
        state: `away`, `logging on`, `active` or `logging out`.
        resets: How often its numbers have returned to 1.
        periods: How many of these resets were those of its schedule.
        is_out_of_step: Whether the gateway has reset the numbers alone. It then refuses a low number.
        is_hasty: Whether it resets directly after its next Logon, before it has asked for what it lacks.
        upsets: How often that has happened.
        wants_reset: Whether it logs on with ResetSeqNumFlag, until the gateway confirms that.
        is_troubled: Whether the gateway may miss its heartbeats on this connection.
        has_stalled: Whether it has ever held up its own messages, which may then exceed its rate.
        skips: Whether it ignores the next message, as if that were garbled.
        leaves_at_report: Whether it disconnects behind the next report.
    """

    def __init__(self, ground, name, terms, connect, audit):
        self._ground, self.name, self._connect, self._audit = ground, name, connect, audit
        self._version, self._end_s = terms["version"], terms["end_s"]
        dice = dice_of(f"{ground.setting.seed} {name}")
        self._heartbeat_s, self._retry_s = dice.choice((1, 3, 10)), dice.choice((0.0, 0.0, 0.3, 1.0))
        self._states_expected = self._version != "FIX.4.2" and dice.random() < 0.4
        self._closes_ranges, self._keeps_early, self._queues, self._is_eager = (
            dice.random() < 0.5 for _ in range(4)
        )
        self.state, self.pipe, self.resets, self.wants_reset = "away", None, -1, False
        self.periods, self.upsets, self.is_out_of_step, self.leaves_at_report = 0, 0, False, False
        self.away_until_s = self.deaf_until_s = self._sent_s = self._heard_s = self._asked_s = 0.0
        self.is_troubled = self.has_stalled = self.is_hasty = self.skips = self._is_tested = (
            self._is_resetting
        ) = False
        self._buffer, self._orders, self._spent_s = bytearray(), 0, -1
        self.reset()
        ground.every(0.25, self._tick)

    @property
    def is_reading(self):
        """Whether it reads its socket."""
        return self._ground.time() >= self.deaf_until_s

    @property
    def has_gap(self):
        """Whether it knows of a message that it lacks."""
        return self.next_in <= self._highest

    def reset(self):
        """Return both numbers to 1, and forget the stored orders."""
        self.next_out = self.next_in = 1
        self._store, self._early, self._highest, self._asked_through = {}, {}, 0, 0
        self.resets += 1

    def order(self, symbol):
        """Send an order. Some engines do not wait for the answer to their Logon, or store it while they are away."""
        now_s, per_s = self._ground.time(), self._ground.setting.rate / 2
        states = {"active": True, "away": self._queues and not self.wants_reset, "logging on": self._is_eager}
        # It keeps to half of its limit.
        if states.get(self.state) and self._spent_s < now_s:
            self._spent_s = max(self._spent_s, now_s - 1) + 1 / per_s if per_s else -1
            # Orders behind an unanswered Logon may wait at the port, where no session measures their times.
            self.has_stalled |= self.state == "logging on" and now_s - self._heard_s > 0.5
            self._orders += 1
            client_id = f"{self.name}-{self._orders}"
            self._audit.on_order(self, client_id, is_bad=symbol in BAD_SYMBOLS)
            fields = [(11, client_id), (55, symbol)][: 2 if symbol else 1]
            self._store[self.next_out] = fields, stamp(self._ground.now_ns())
            self._send("D", fields)

    def ask_again(self, first):
        """Ask for messages that it has already."""
        if self.state == "active" and not self.has_gap:
            self._send("2", [(7, first), (16, self.next_in - 1 if self._closes_ranges else 0)])

    def log_out(self):
        """Begin a logout."""
        if self.state == "active":
            self._send("5")
            self.state = "logging out"

    def log_on_with_reset(self):
        """Reset the numbers, within the connection if it has one."""
        self.wants_reset = True
        if self.state == "active" and not self.is_troubled and not self.pipe.garbles:
            self._is_resetting = True
            self._log_on()
        else:
            self.drop()

    def drop(self, *, is_noticed=True):
        """End the connection."""
        if self.pipe is not None:
            self._ground.whisper(f"{self.name} is disconnected")
            self.pipe.cut(is_noticed=is_noticed)
            if self.state != "logging on" and not self._retry_s:
                self._ground.soon(self._tick_away)
            self.pipe, self.state = None, "away"
            self.away_until_s = max(self.away_until_s, self._ground.time() + self._retry_s)

    on_end = drop

    def on_bytes(self, data):
        """Process bytes of the gateway."""
        self._buffer += data
        pipe = self.pipe
        for message in take_messages(self._buffer):
            if self.skips and self.state == "active":
                self.skips, self.is_troubled = False, True
            elif self.pipe is pipe:
                self._heard_s, self._is_tested = self._ground.time(), False
                self._receive(message)

    # Time.

    def _tick(self):
        now_s = self._ground.time()
        if self._end_s and now_s >= self._end_s + 1:
            self.away_until_s = max(self.away_until_s, self._end_s + BREAK_S + 1)
            self.drop()
            self.reset()
            self._end_s, self.periods = 0, 1
        if self.pipe is None:
            self._tick_away()
            return
        self.pipe.wake()
        if not self.is_reading:
            self._heard_s = now_s
            self.is_troubled |= self.state != "active"
        silent_s = now_s - self._heard_s
        if silent_s > (2.5 * self._heartbeat_s if self.state == "active" else 4):
            self.drop()
        elif self.state != "active":
            pass
        elif silent_s > 1.25 * self._heartbeat_s and not self._is_tested:
            self._is_tested = True
            self._send("1", [(112, "test")])
        elif now_s - self._sent_s >= self._heartbeat_s - 0.25:
            self._send("0")
        elif self.is_troubled and self.has_gap and now_s - self._asked_s > 3:
            # Without garbled messages, one request must be enough.
            self._asked_through = 0
            self._ask()

    def _tick_away(self):
        now_s = self._ground.time()
        is_closed = self._end_s and now_s >= self._end_s - 0.5
        if self.pipe is None and now_s >= self.away_until_s and not is_closed:
            self.pipe = self._connect(self)
            if self.pipe is not None:
                self._buffer.clear()
                self._early, self._highest, self._asked_through = {}, 0, 0
                self.is_troubled = self._is_resetting = False
                self._log_on()

    # Sending.

    def _log_on(self):
        if self.wants_reset:
            self.reset()
        fields = [(98, 0), (108, self._heartbeat_s)]
        fields += [(95, len(PASSWORD)), (96, PASSWORD)] if self._version == "FIX.4.2" else [(554, PASSWORD)]
        fields += [(141, "Y")] * self.wants_reset + [(789, self.next_in)] * self._states_expected
        self.state, self._heard_s = "logging on", self._ground.time()
        self._send("A", fields + [(1137, 9)] * (self._version == "FIXT.1.1"))

    def _send(self, kind, fields=()):
        self.next_out += 1
        self._write(kind, self.next_out - 1, fields)

    def _write(self, kind, number, fields):
        if self.pipe is not None:
            head = [
                (35, kind),
                (49, self.name),
                (56, "DESK"),
                (34, number),
                (52, stamp(self._ground.now_ns())),
            ]
            self._ground.whisper(f"{self.name} sends {kind} {number} {fields}")
            self._sent_s = self._ground.time()
            self.is_troubled |= self.pipe.garbles
            self.pipe.send(seal(self._version, [*head, *fields]))

    def _resend(self, first, last):
        require(first < self.next_out, ORDERLY, f"{self.name} is asked for {first}, which it has not sent")
        self._ground.counts["resends of counterparties"] += 1
        end = min(last + 1, self.next_out) if last else self.next_out
        for number in [*(one for one in self._store if first <= one < end), end]:
            if first < number:
                self._write(
                    "4", first, [(43, "Y"), (122, stamp(self._ground.now_ns())), (123, "Y"), (36, number)]
                )
            if number < end:
                fields, sent = self._store[number]
                self._write("D", number, [(43, "Y"), (122, sent), *fields])
            first = number + 1

    def _ask(self):
        if self.has_gap and self.next_in > self._asked_through and self.state == "active":
            self._asked_through, self._asked_s = self._highest, self._ground.time()
            last = min(self._early, default=self._highest + 1) - 1 if self._closes_ranges else 0
            self._asked_through = last or self._highest
            self._send("2", [(7, self.next_in), (16, last)])

    # Receiving.

    def _receive(self, message):
        kind, number = message[35], int(message[34])
        if self.state == "logging on" and kind != "A":
            require(self._is_resetting or kind == "5", ORDERLY, f"{self.name} gets {message} before a Logon")
            if self._is_resetting:
                return
        if number < self.next_in and self.is_out_of_step:
            if self._keeps_early:
                self._send("5", [(58, f"MsgSeqNum too low, expecting {self.next_in}")])
            self.drop()
            return
        if number < self.next_in:
            require(
                message.get(43) == "Y", "numbers only rise", f"{self.name} expects {self.next_in}: {message}"
            )
            if kind != "4" or int(message[36]) <= self.next_in:
                return
            number = self.next_in
        self._highest = max(self._highest, number)
        # These cannot wait for their turn.
        if kind == "A":
            self._on_logon(message, number)
        elif kind == "2":
            self._resend(int(message[7]), int(message[16]))
        if number == self.next_in or self._keeps_early or kind == "A":
            self._early[number] = message
        while (message := self._early.pop(self.next_in, None)) is not None:
            self._process(message)
        self._early = {one: it for one, it in self._early.items() if one > self.next_in}
        if kind == "A" and self.is_hasty:
            self.is_hasty = False
            self.log_on_with_reset()
        elif kind == "5":
            if self.state == "active":
                self._send("5")
            self.drop()
        self._ask()

    def _on_logon(self, message, number):
        is_expected = self.state == "logging on" and (message.get(141) == "Y") == self.wants_reset
        require(is_expected, ORDERLY, f"{self.name} is {self.state}, and gets {message}")
        self.state, self.wants_reset, self._is_resetting = "active", False, False
        self._ground.counts["logons"] += 1
        if self._states_expected:
            self._asked_through, self._asked_s = number, self._ground.time()
            if int(message[789]) != self.next_out:
                self._resend(int(message[789]), 0)

    def _process(self, message):
        kind = message[35]
        self.next_in = int(message[36]) if kind == "4" else self.next_in + 1
        if kind == "1" and (self.state == "active" or (self.state == "logging out" and self._is_eager)):
            self._send("0", [(112, message[112])])
        elif kind in "83j":
            self._audit.on_delivery(self, message)
            if self.leaves_at_report:
                self.leaves_at_report = False
                self.drop()
