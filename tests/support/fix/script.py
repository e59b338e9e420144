"""Plays the script of a session case against an acceptor. `tests/data/fix/sessions.txt` explains the lines.

Besides what the script expects, each message must have the session's ids and the next number, or be a possible
duplicate with the content of its original.
"""

import contextlib
import re
import shlex
import socket
import time
from collections.abc import Callable, Sequence

from support.fix.wire import ACCEPTOR, Message, Peer, order, timestamp, to_bytes, with_checksum
from support.processes.dev_cluster import WAIT_S

PASSWORD = "open-sesame"  # noqa: S105
_HEADER = {
    "35",
    "34",
    "49",
    "52",
    "56",
    "43",
    "97",
    "122",
    "50",
    "57",
    "115",
    "116",
    "128",
    "129",
    "142",
    "143",
}
_HEADER |= {"90", "91", "212", "213", "347", "369", "627", "628", "629", "630", "1128"}
_LAST_REASON_OF_FIX_42 = 11
_CHAT_S = 0.2
CatchUp = Callable[[str | None], None]


def play(
    script: Sequence[str], port: int, comp_id: str, version: str, catch_up: CatchUp = lambda _: None
) -> None:
    """Play a script on a session that has not been used.

    Args:
        catch_up: Waits until the acceptor has handled all that it has received. Called before each further connection.
            After `drop`, it gets the id of the session, and also waits until that session is free; otherwise None.

    Raises:
        AssertionError: The acceptor has behaved in another way. The text has all messages.
    """
    with contextlib.ExitStack() as stack:
        player = _Player(stack, port, comp_id, version, catch_up)
        try:
            for line in script:
                player.history.append(line)
                player.step(line)
            if player.is_open:
                # This shows that the acceptor has sent nothing else, is still there, and agrees about the numbers.
                player.step("> D 11=last")
                player.step("< 8 11=last")
        except (AssertionError, OSError) as error:
            raise AssertionError("\n".join([*player.history, f"{type(error).__name__}: {error}"])) from None


class _Player:
    def __init__(
        self, stack: contextlib.ExitStack, port: int, comp_id: str, version: str, catch_up: CatchUp
    ) -> None:
        self.history: list[str] = []
        self._stack, self._port, self._comp_id, self._version = stack, port, comp_id, version
        self._catch_up = catch_up
        self._next_out = self._next_in = 1
        self._originals: dict[int, Message] = {}
        self._unsent = b""
        self._was_dropped = False
        self._peers: list[Peer] = []
        self._connect()

    def step(self, line: str) -> None:
        word, *words = shlex.split(line)
        match word, words:
            case ">", _:
                self._send(self._encode(words))
            case "+", _:
                self._unsent += self._encode(words)
            case "trickle", _:
                for byte in self._encode(words):
                    self._send(bytes([byte]))
                    time.sleep(
                        0.001
                    )  # Gives each byte a packet of its own; the result does not depend on it.
            case "bytes", [text]:
                self._send(to_bytes(self._fill_in(text)))
            case "<", _:
                self._expect(words, self._receive())
            case "both", _:
                at = words.index("and")
                messages = sorted(
                    (self._receive(), self._receive()), key=lambda it: it is None or it.type != words[0]
                )
                self._expect(words[:at], messages[0])
                self._expect(words[at + 1 :], messages[1])
            case "later", _:
                while (found := self._receive()) is not None and found.type == "0":
                    pass
                self._expect(words, found)
            case "chat", _:
                self._expect(words, self._chat())
            case "answer", []:
                self._expect(["1"], found := self._receive())
                self._send(self._encode(["0", f"112={found[112]}"]))
            case "next", [number]:
                self._next_out = int(number)
            case "connect", []:
                self._catch_up(self._comp_id if self._was_dropped else None)
                self._was_dropped = False
                self._connect()
            case "back", []:
                self._peers.pop()
                self.is_open = True
            case "drop", []:
                self._peers[-1].socket.shutdown(socket.SHUT_WR)
                self._expect(["closed"], self._receive())
                self._was_dropped = True
            case _:
                raise ValueError(f"unknown line: {line}")

    def _connect(self) -> None:
        self._peers.append(self._stack.enter_context(Peer(self._port, self._comp_id, self._version)))
        self.is_open = True

    def _send(self, data: bytes) -> None:
        data, self._unsent = self._unsent + data, b""
        self.history.append(f"    sent {Message(data)!r:.400}")
        self._peers[-1].socket.sendall(data)

    def _encode(self, words: Sequence[str]) -> bytes:
        kind, *changes = map(self._fill_in, words)
        usual = {
            "A": "98=0|108=30|" + ("1137=9|" if self._version == "FIXT.1.1" else ""),
            "D": order("a")[5:],
        }
        header = [
            f"35={kind}",
            f"34={self._next_out}",
            f"49={self._comp_id}",
            f"52={timestamp()}",
            f"56={ACCEPTOR}",
        ]
        body = usual.get(kind, "").split("|")[:-1]
        frame = {"8": self._version, "9": "{}", "10": "0"}
        replaceable = {text.partition("=")[0] for text in header + body}
        for change in changes:
            tag, _, value = change.removeprefix("-").partition("=")
            part = header if tag in _HEADER else body
            if change.startswith("+"):
                body.append(change[1:])
            elif change == "reversed":
                header[1:], body[:] = header[:0:-1], body[::-1]
            elif tag in frame:
                frame[tag] = value
            elif tag in replaceable:
                at = next(at for at, text in enumerate(part) if text.startswith(f"{tag}="))
                part[at : at + 1] = [] if change.startswith("-") else [change]
                replaceable.remove(tag)
            elif not change.startswith("-"):
                part.append(change)
            if tag == "34" and value.isdigit():
                self._next_out = int(value)
        self._next_out += 1
        fields = "".join(f"{text}|" for text in header + body)
        is_shifted = frame["9"][0] in "+-"
        length = len(fields) + int(frame["9"]) if is_shifted else frame["9"].format(len(fields))
        return with_checksum(to_bytes(f"8={frame['8']}|9={length}|{fields}"), int(frame["10"]))

    def _fill_in(self, text: str) -> str:
        text = re.sub(r"\{now([+-]\d+)?\}", lambda found: timestamp(int(found[1] or 0)), text)
        text = re.sub(r"\{(\d+) of (.)\}", lambda found: found[2] * int(found[1]), text)
        other = "FIX.4.2" if self._version == "FIX.4.4" else "FIX.4.4"
        known = {"second": timestamp()[:-4], "version": self._version, "other": other, "password": PASSWORD}
        return re.sub(r"\{([a-z]+)\}", lambda found: known[found[1]], text)

    def _receive(self, timeout_s: float = WAIT_S) -> Message | None:
        found = self._peers[-1].receive(timeout_s)
        self.history.append(f"    got {found!r:.400}")
        self.is_open = found is not None
        if found is not None:
            self._check(found)
        return found

    def _chat(self) -> Message | None:
        deadline = time.monotonic() + WAIT_S
        while time.monotonic() < deadline:
            with contextlib.suppress(TimeoutError):
                return self._receive(_CHAT_S)
            self._send(self._encode(["0"]))
        raise TimeoutError

    def _check(self, found: Message) -> None:
        assert (found[8], found[49], found[56]) == (self._version, ACCEPTOR, self._comp_id), "wrong ids"
        if found.is_possible_duplicate:
            assert found[122] <= found[52], "OrigSendingTime is later than SendingTime"
            if found.type != "4" and found.number in self._originals:
                assert sorted(found.content) == sorted(self._originals[found.number].content), (
                    "the content differs"
                )
            return
        if found.type == "A" and found.get(141) == "Y":
            self._next_in, self._originals = 1, {}
        assert found.number == self._next_in, f"the number should be {self._next_in}"
        self._originals[found.number] = found
        self._next_in += 1

    def _expect(self, words: Sequence[str], found: Message | None) -> None:
        kind, *fields = map(self._fill_in, words)
        assert ("closed" if found is None else found.type) == kind, f"expected {kind}"
        for text in fields:
            tag, _, value = text.removeprefix("-").partition("=")
            is_unknown = (
                tag == "373" and self._version == "FIX.4.2" and int(value or 0) > _LAST_REASON_OF_FIX_42
            )
            wanted = None if text.startswith("-") or is_unknown else value.replace("|", "\x01")
            assert found.get(int(tag)) == wanted, f"tag {tag} should be {wanted!r}"
