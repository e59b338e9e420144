"""Configuration of the WebSocket gateway from a TOML file. Its limits protect clients from each other."""

import hashlib
import re
from typing import Annotated

import msgspec
from msgspec import Meta

_Positive = Annotated[int, Meta(ge=1)]
_Seconds = Annotated[float, Meta(gt=0)]


class WsConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """See the module's description."""

    port: Annotated[int, Meta(ge=0, le=65535)]
    """Port for WebSocket (`/ws`) and the web page; 0 for any free port, which is logged."""
    host: str = "127.0.0.1"
    others: list[Annotated[str, Meta(pattern="^wss?://")]] = []
    """URLs of the other gateways, as `ws://host:port/ws`. Clients receive them, to switch if their gateway fails."""
    tokens: dict[str, _Positive]
    """Accounts by the SHA-256 of their token, in hexadecimal of either case; see `token_hash`."""
    connections_max: _Positive = 4096
    login_timeout_s: _Seconds = 5.0
    message_bytes_max: _Positive = 4096
    """A larger message closes the connection (code 1009)."""
    messages_per_s: _Seconds = 500.0
    burst: _Positive = 1000
    """Messages accepted above the rate. Further ones are refused; ten times as many close the connection."""
    bad_messages_max: _Positive = 20
    """Maximum number of invalid messages before the connection is closed."""
    in_flight_max: _Positive = 256
    """Maximum number of undecided commands of one account."""
    subscriptions_max: _Positive = 64
    send_buffer_bytes_max: _Positive = 1 << 20
    """Maximum size of unread data, in addition to the largest message. Above it, the connection is closed."""
    kept: _Positive = 4096
    """Number of executions per account, and of increments per instrument, that can be sent again."""
    ping_interval_s: _Seconds = 5.0
    ping_timeout_s: _Seconds = 5.0
    """Time after which a client that does not answer a ping is disconnected."""
    heartbeat_s: _Seconds = 0.25
    """Maximum time between messages to a logged-in client, so that it can detect a dead gateway."""

    def __post_init__(self) -> None:
        tokens: dict[str, int] = {}
        for given, account in self.tokens.items():
            # The errors do not repeat the key, which may be the token itself.
            if not re.fullmatch("[0-9a-fA-F]{64}", given):
                raise ValueError(
                    f"in `tokens`, the key of account {account} is not a SHA-256 of 64 hexadecimal digits; compute it "
                    "with `printf %s TOKEN | sha256sum`"
                )
            if (other := tokens.setdefault(given.lower(), account)) != account:
                raise ValueError(f"in `tokens`, accounts {other} and {account} have the same token")
        msgspec.structs.force_setattr(self, "tokens", tokens)


def token_hash(token: str) -> str:
    """Return the hash that represents a token in the configuration."""
    return hashlib.sha256(token.encode()).hexdigest()
