"""A FIX 4.4 client for measurements: any number of sessions in one thread, at a few microseconds for an order.

It shares no code with the product. It keeps its numbers over reconnections, fills gaps both ways, and fails on a reject
and on a second report for an order. The ClOrdID of an order is its MsgSeqNum.
"""

import functools
import random
import re
import select
import socket
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final, Self

WAIT_S: Final = 120.0
_BEGIN: Final = b"8=FIX.4.4\x01"
_HEAD: Final = re.compile(rb"9=\d+\x0135=(\w+)\x0134=(\d+)\x01")
_ORDER: Final = b"11=%d\x0121=1\x0155=ABC\x0154=1\x0160=%b\x0138=1\x0140=2\x0144=0.01\x01"
_LOOK_S: Final = 0.05


class Session:
    """One session.

    Attributes:
        waiting: Time at which each unanswered order was sent, by its number.
        trips_s: Round trips of the answered orders.
        resent: Number of reports that have arrived with PossDupFlag.
        heartbeats: Number of heartbeats, both ways.
        drops: Number of connections that have ended after their logon.
        resumed_s: When the first order since the last logon was answered; 0 until then.
    """

    def __init__(self, comp_id: str, target: str, heartbeat_s: int) -> None:
        self.socket: socket.socket | None = None
        self.is_logged_on = False
        self.waiting: dict[int, float] = {}
        self.trips_s: list[float] = []
        self.resent = self.heartbeats = self.drops = self.attempts = 0
        self.resumed_s = self._sent_s = 0.0
        self._ids = f"49={comp_id}\x0156={target}\x01".encode()
        self._heartbeat_s = heartbeat_s
        self._next_in = self._next_out = 1
        self._first_order = self._gap_end = 0
        self._rest = b""

    def connect(self, port: int) -> socket.socket:
        """Connect, and send a Logon. An order follows as soon as that is answered."""
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._rest, self._gap_end = b"", 0
        self._send(b"A", b"98=0\x01108=%d\x01" % self._heartbeat_s)
        return self.socket

    def close(self) -> None:
        """Close the connection without a Logout."""
        if self.socket is not None:
            self.socket.close()
        self.drops += self.is_logged_on
        self.socket, self.is_logged_on, self.resumed_s = None, False, 0.0

    def order(self, count: int = 1) -> None:
        """Send orders in one write."""
        now_s, stamp = time.monotonic(), _timestamp()
        numbers = range(self._next_out, self._next_out + count)
        self._next_out += count
        self.waiting.update(dict.fromkeys(numbers, now_s))
        self._write(b"".join([self._frame(b"D", one, stamp, _ORDER % (one, stamp)) for one in numbers]))

    def ask_again(self, first: int, last: int) -> None:
        """Ask for messages that have arrived before."""
        self._send(b"2", b"7=%d\x0116=%d\x01" % (first, last))

    def keep_alive(self, now_s: float) -> None:
        """Send a heartbeat if one is due."""
        if self.is_logged_on and now_s - self._sent_s >= self._heartbeat_s:
            self.heartbeats += 1
            self._send(b"0", b"")

    def take(self, data: bytes) -> None:
        """Process received bytes."""
        now_s, text = time.monotonic(), self._rest + data
        last = text.rfind(b"\x0110=", 0, len(text) - 4)
        end = last + 8 if last >= 0 else 0
        self._rest = text[end:]
        for message in text[:end].split(_BEGIN)[1:]:
            head = _HEAD.match(message)
            assert head is not None, message
            kind, number = head[1], int(head[2])
            is_next = number == self._next_in
            self._next_in += is_next
            if kind != b"8":
                self._on_other(kind, number, message, is_next=is_next)
            elif is_next:
                assert b"\x01150=0\x01" in message, f"an order was refused: {message!r}"
                order = _number(message, b"\x0111=")
                self.trips_s.append(now_s - self.waiting.pop(order))
                if order == self._first_order:
                    self.resumed_s = now_s
            elif number < self._next_in:
                assert b"\x0143=Y\x01" in message, f"repeated without PossDupFlag: {message!r}"
                self.resent += 1
            if number > self._next_in > self._gap_end:
                self._gap_end = number
                self.ask_again(self._next_in, 0)

    def _on_other(self, kind: bytes, number: int, message: bytes, *, is_next: bool) -> None:
        match kind:
            case b"A":
                self.is_logged_on, self._first_order = True, self._next_out
                self.order()
            case b"0":
                self.heartbeats += 1
            case b"1":
                self._send(b"0", b"112=%b\x01" % message.partition(b"\x01112=")[2].partition(b"\x01")[0])
            case b"2":
                self._resend(_number(message, b"\x017="))
            case b"4" if is_next:
                self._next_in = _number(message, b"\x0136=")
            case b"4" | b"5":
                pass
            case _:
                raise AssertionError(f"message {number} is a reject: {message!r}")

    def _resend(self, first: int) -> None:
        stamp, frames = _timestamp(), []
        again = b"43=Y\x01122=%b\x01" % stamp
        for number in range(first, self._next_out):
            if number in self.waiting:
                frames.append(self._frame(b"D", number, stamp, again + _ORDER % (number, stamp)))
            else:
                frames.append(self._frame(b"4", number, stamp, again + b"123=Y\x0136=%d\x01" % (number + 1)))
        self._write(b"".join(frames))

    def _send(self, kind: bytes, fields: bytes) -> None:
        self._next_out += 1
        self._write(self._frame(kind, self._next_out - 1, _timestamp(), fields))

    def _frame(self, kind: bytes, number: int, stamp: bytes, fields: bytes) -> bytes:
        body = b"35=%b\x0134=%d\x01%b52=%b\x01%b" % (kind, number, self._ids, stamp, fields)
        start = b"%b9=%d\x01%b" % (_BEGIN, len(body), body)
        return b"%b10=%03d\x01" % (start, sum(start) % 256)

    def _write(self, data: bytes) -> None:
        assert self.socket is not None
        self._sent_s = time.monotonic()
        try:
            self.socket.sendall(data)
        except ConnectionError:
            # The next read finds the end of the connection.
            return


class Client:
    """Keeps sessions connected. Entering it waits until each session has had an order answered.

    Args:
        ports: Ports of the acceptors. A session that loses its connection tries the next one at once.
        retry_s: Pause after each further attempt.
    """

    def __init__(
        self,
        ports: Sequence[int],
        comp_ids: Sequence[str],
        target: str,
        *,
        heartbeat_s: int = 30,
        retry_s: float = 0.05,
    ) -> None:
        self.sessions = [Session(comp_id, target, heartbeat_s) for comp_id in comp_ids]
        self._ports, self._retry_s = ports, retry_s
        self._epoll = select.epoll()
        self._connected: dict[int, Session] = {}
        self._retries = deque((0.0, session) for session in self.sessions)
        self._look_s = 0.0
        self._random = random.Random(1)  # noqa: S311  # the same arrivals in each run

    def __enter__(self) -> Self:
        self.wait(lambda: all(session.resumed_s for session in self.sessions), "the logons")
        return self

    def __exit__(self, *_: object) -> None:
        for session in self.sessions:
            session.close()
        self._epoll.close()

    def wait(self, condition: Callable[[], object], what: str) -> None:
        """Serve the sessions until a condition holds."""
        for _ in _turns(condition, what):
            self._poll(_LOOK_S)

    def fill_windows(
        self, sessions: Sequence[Session], window: int, until: Callable[[], bool]
    ) -> list[float]:
        """Keep `window` orders of each session in flight, and return their round trips."""
        ready = chosen = set(sessions)
        for _ in _turns(until, "the end of a run"):
            for session in chosen.intersection(ready):
                if session.is_logged_on and (room := window - len(session.waiting)) > 0:
                    session.order(room)
            ready = self._poll(_LOOK_S)
        return self.finish()

    def offer(self, sessions: Sequence[Session], rate: float, until: Callable[[], bool]) -> list[float]:
        """Send orders at random times and from random sessions, without waiting for answers; return the round trips."""
        due_s = time.monotonic()
        for _ in _turns(until, "the end of a run"):
            while due_s <= (now_s := time.monotonic()):
                due_s += self._random.expovariate(rate)
                if (session := self._random.choice(sessions)).is_logged_on:
                    session.order()
            self._poll(min(due_s - now_s, _LOOK_S))
        return self.finish()

    def finish(self) -> list[float]:
        """Wait until all orders are answered, and return the round trips since the last call."""
        self.wait(lambda: not any(session.waiting for session in self.sessions), "the last reports")
        trips_s = [trip_s for session in self.sessions for trip_s in session.trips_s]
        for session in self.sessions:
            session.trips_s.clear()
        return trips_s

    def _poll(self, timeout_s: float) -> set[Session]:
        """Process what arrives within a time, and return the sessions that have received something."""
        now_s, ready = time.monotonic(), set[Session]()
        if now_s >= self._look_s:
            self._look_s = now_s + _LOOK_S
            for session in self.sessions:
                session.keep_alive(now_s)
        while self._retries and self._retries[0][0] <= now_s:
            self._connect(self._retries.popleft()[1])
        if self._retries:
            timeout_s = max(0.0, min(timeout_s, self._retries[0][0] - now_s))
        for descriptor, _ in self._epoll.poll(timeout_s):
            session = self._connected[descriptor]
            assert session.socket is not None
            try:
                data = session.socket.recv(1 << 16)
            except ConnectionError:
                data = b""
            if data:
                session.take(data)
                ready.add(session)
                continue
            del self._connected[descriptor]
            was_logged_on = session.is_logged_on
            session.close()
            if was_logged_on:
                self._connect(session)
            else:
                self._retries.append((time.monotonic() + self._retry_s, session))
        return ready

    def _connect(self, session: Session) -> None:
        port = self._ports[session.attempts % len(self._ports)]
        session.attempts += 1
        try:
            connection = session.connect(port)
        except ConnectionError:
            self._retries.append((time.monotonic() + self._retry_s, session))
        else:
            self._connected[connection.fileno()] = session
            self._epoll.register(connection, select.EPOLLIN)


def after(seconds: float) -> Callable[[], bool]:
    """Return a condition that holds once this time has passed."""
    end_s = time.monotonic() + seconds
    return lambda: time.monotonic() >= end_s


def _turns(until: Callable[[], object], what: str) -> Iterator[None]:
    is_late = after(WAIT_S)
    while not until():
        if is_late():
            raise TimeoutError(f"The client has waited {WAIT_S:.0f} s in vain for {what}.")
        yield


def _number(message: bytes, prefix: bytes) -> int:
    start = message.index(prefix) + len(prefix)
    return int(message[start : message.index(b"\x01", start)])


def _timestamp() -> bytes:
    second, millisecond = divmod(time.time_ns() // 10**6, 1000)
    return b"%b.%03d" % (_text_of(second), millisecond)


@functools.lru_cache(maxsize=1)
def _text_of(second: int) -> bytes:
    return time.strftime("%Y%m%d-%H:%M:%S", time.gmtime(second)).encode()
