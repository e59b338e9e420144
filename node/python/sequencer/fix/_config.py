"""The fields of a FIX gateway's configuration file. Paths are relative to that file."""

from typing import Annotated, Literal

import msgspec

from sequencer._system._addresses import is_loopback
from sequencer.fix._schedule import Schedule

_NotEmpty = Annotated[str, msgspec.Meta(min_length=1)]
"""An empty value, as from an unset variable of a template, must not turn a check off."""


class TlsConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """TLS for all connections."""

    certificate: str
    """File with the gateway's certificate and its chain, in PEM."""
    key: str
    """File with its private key, without a passphrase."""
    client_ca: _NotEmpty = ""
    """File with the authorities of client certificates. With it, each client needs a certificate."""


class CounterpartyConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One session. The fields down to `schedule` enter the log; most others apply from the next logon on."""

    comp_id: str
    """SenderCompID of the counterparty's messages."""
    dictionary: str | tuple[str, ...]
    """File in QuickFIX's XML format, or several, such as one for the transport and one for the application."""
    our_comp_id: str = ""
    """TargetCompID of its messages; by default `comp_id` of the gateway."""
    version: Literal["FIX.4.2", "FIX.4.4", "FIXT.1.1"] = "FIX.4.4"
    """BeginString."""
    account: str | int = ""
    """Key by which outputs find this counterparty; by default its name."""
    options: dict[str, str] = {}
    """Values for the mapping."""
    mapping: int | None = None
    """Version of the mapping. By default the one in the log, and the newest for a new counterparty."""
    sub_id: str = ""
    """Required SenderSubID of its Logon, and TargetSubID of our messages. It can tell sessions apart."""
    our_sub_id: str = ""
    """Required TargetSubID of its Logon, and SenderSubID of our messages."""
    encoding: Literal["latin-1", "utf-8"] = "latin-1"
    """Character set of texts in both directions."""
    timestamps: Literal["milliseconds", "microseconds"] = "milliseconds"
    """Precision of the times that it gets."""
    drop_copy_of: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)] | None = None
    """Names of counterparties whose reports it gets too. It then cannot trade."""
    reset_at: _NotEmpty = ""
    """`never`, or a time such as `fri 17:00` in the zone of the schedule; by default the end of each period."""
    schedule: Schedule | None = None
    """Hours of the session. Without them it is always open, and the gateway never resets its numbers."""
    appl_ver_id: Annotated[str, msgspec.Meta(pattern=r"^\d+$")] = "9"
    """DefaultApplVerID of a session in FIXT 1.1; 9 is FIX 5.0 SP2."""
    accept_dictionary: str = ""
    """Digest of a new dictionary that may lack names of the session's last one; `sequencer fix sessions` shows it."""
    username: str = ""
    """Required Username (553) of the Logon."""
    password: _NotEmpty = ""
    """Required Password (554), or RawData (96) if the Logon has no Password."""
    password_file: _NotEmpty = ""
    """File with the password, in place of `password`. White space around it is ignored."""
    allow: tuple[str, ...] | None = None
    """Addresses and networks from which it may connect, such as `10.0.0.0/8`; by default all."""
    certificate_name: _NotEmpty = ""
    """DNS name or common name that its client certificate must have."""
    message_bytes_max: Annotated[int, msgspec.Meta(ge=512, le=256 << 10)] = 64 << 10
    """Size of its largest message. A larger one gets a Reject."""
    messages_per_s_max: Annotated[int, msgspec.Meta(ge=0, le=10**9)] = 0
    """Application messages per second, and in one burst; 0 for no limit. Others get a BusinessMessageReject."""
    cancel_on_disconnect_s: Annotated[float, msgspec.Meta(ge=0, le=86_400)] | None = None
    """Log time after a logout or a lost connection until `Mapping.on_disconnect`, unless it logs on again."""
    clock_tolerance_s: Annotated[int, msgspec.Meta(ge=1, le=86_400)] = 120
    """Largest difference between its SendingTime and the gateway's clock."""
    unknown_tags: Literal["reject", "ignore"] = "reject"
    """What happens to a field that the dictionary does not have for its message."""
    field_order: Literal["strict", "lenient"] = "strict"
    """`lenient` accepts fields of the header in the body, and any order behind the first field of a group's entry."""
    order_age_s_max: Annotated[float, msgspec.Meta(ge=1, le=86_400)] | None = None
    """An application message that was first sent longer ago gets a BusinessMessageReject, unless it is a cancel."""
    heartbeat_s_min: Annotated[int, msgspec.Meta(ge=0, le=86_400)] | None = None
    """Lowest HeartBtInt of its Logon; by default 0, which hides a dead line, and 1 with `cancel_on_disconnect_s`."""
    heartbeat_s_max: Annotated[int, msgspec.Meta(ge=0, le=86_400)] = 86_400
    """Highest HeartBtInt."""
    allow_reset: bool = True
    """Whether its Logon may have ResetSeqNumFlag. Reports that it has not confirmed then follow our Logon."""
    confirm_every_s: Annotated[int, msgspec.Meta(ge=1, le=3600)] = 5
    """Time between the TestRequests whose answers confirm its reports. A reset repeats unconfirmed reports."""

    @property
    def lowest_heartbeat_s(self) -> int:
        """Lowest HeartBtInt that its Logon may have."""
        default_s = 0 if self.cancel_on_disconnect_s is None else 1
        return default_s if self.heartbeat_s_min is None else self.heartbeat_s_min

    def __repr__(self) -> str:
        """Leave out the password."""
        return f"CounterpartyConfig(comp_id={self.comp_id!r}, ...)"


class FixConfig(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A running gateway reads its file again when it changes. Only `host` and `port` need a restart."""

    port: Annotated[int, msgspec.Meta(ge=0, le=65_535)]
    """Port for all counterparties."""
    comp_id: str
    """SenderCompID of the gateway's messages."""
    host: str = "127.0.0.1"
    """Address on which the gateway listens; `0.0.0.0` for all."""
    tls: TlsConfig | None = None
    """TLS for all connections."""
    keep_days: Annotated[int, msgspec.Meta(ge=1, le=36_500)] | None = None
    """Days after which the gateway may delete messages, from its disk and its stores. By default it deletes none."""
    counterparties: dict[str, CounterpartyConfig] = {}
    """Sessions by name. A name has up to 64 letters, digits, dots, dashes and underscores."""


def lack_of_proof(config: FixConfig, one: CounterpartyConfig) -> str:
    """Return why a stranger could log on as a counterparty, with the remedies; empty if none can."""
    has_login = config.tls is not None and (one.password or one.password_file or one.certificate_name)
    if has_login or one.allow is not None or is_loopback(config.host):
        return ""
    return (
        "whoever reaches the port could log on as this counterparty, or read its password. Set `tls` and a password or "
        '`certificate_name`, or list its addresses in `allow`. To admit all, write allow = ["0.0.0.0/0", "::/0"]'
    )
