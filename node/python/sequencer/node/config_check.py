"""Checks of a configuration that concern several fields.

Each rule is a separate generator that yields the invalid fields. The first invalid field is raised as an error.
"""

import ipaddress
from collections.abc import Hashable, Iterable, Iterator
from typing import NamedTuple

from sequencer.errors import ConfigError
from sequencer.node.config import (
    ADDRESS_BYTES_MAX,
    BLOCK_BYTES_MIN,
    IDENTITY_BYTES_MAX,
    CredentialRole,
    NodeConfig,
)

FRAME_HEADER_BYTES = 48
FRAME_ALIGNMENT_BYTES = 8
SEGMENT_HEAD_BYTES = 4096


class Break(NamedTuple):
    """One invalid field, with a sentence that gives the reason and the remedy."""

    path: str
    message: str


def check_config(config: NodeConfig) -> None:
    """Check the rules that the limits of single fields cannot express.

    Raises:
        ConfigError: A field is invalid; the error names the first one.
    """
    for rule in (_addresses, _identities, _credentials, _admin, _timing, _sizes):
        for found in rule(config):
            raise ConfigError(f"{found.path}: {found.message}", path=found.path)


def split_address(address: str) -> tuple[str, int] | None:
    """Split host:port, and remove brackets around an IPv6 host. Return None for an invalid address."""
    host, colon, port = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        return None
    is_port = port.isascii() and port.isdigit() and len(port) <= 5 and int(port) <= 65535
    return (host, int(port)) if colon and host and is_port else None


def is_wildcard(host: str) -> bool:
    """Return whether `host` stands for all interfaces, so that no other host can connect to it."""
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def _addresses(config: NodeConfig) -> Iterator[Break]:
    named = [("listen", config.listen, 0)]
    if config.advertise:
        named.append(("advertise", config.advertise, 1))
    if config.admin:
        named.append(("admin", config.admin, 0))
    named += [(f"peers[{i}].address", peer.address, 1) for i, peer in enumerate(config.peers)]
    named += [(f"peers[{i}].admin", peer.admin, 1) for i, peer in enumerate(config.peers) if peer.admin]
    for path, address, port_min in named:
        split = split_address(address)
        if split is None or split[1] < port_min:
            yield Break(
                path, f"{address!r} is not of the form host:port, such as 10.0.0.5:7400 or [fd00::5]:7400."
            )
        elif len(address.encode()) > ADDRESS_BYTES_MAX:
            yield Break(
                path, f"The address has {len(address.encode())} bytes; the maximum is {ADDRESS_BYTES_MAX}."
            )
        elif port_min > 0 and is_wildcard(split[0]):
            yield Break(
                path,
                f"{address!r} stands for all interfaces, so other hosts cannot connect to it. Write the address of one "
                "interface.",
            )
    listen = split_address(config.listen)
    if listen is not None and not config.advertise and is_wildcard(listen[0]):
        yield Break(
            "advertise",
            f"`listen` is {config.listen!r}, which stands for all interfaces. Set `advertise` to the host:port under "
            "which others reach this node.",
        )


def _identities(config: NodeConfig) -> Iterator[Break]:
    for path, ids in (
        ("founders", [founder.id for founder in config.founders]),
        ("peers", [peer.id for peer in config.peers]),
    ):
        for number in _repeated(ids):
            yield Break(path, f"Id {number} occurs twice. List each member once.")
    for data in _repeated([founder.data for founder in config.founders]):
        yield Break("founders", f"Two members have the data UUID {data}. Each member needs its own.")
    for founder in config.founders:
        if founder.id == config.node and founder.data != config.data:
            yield Break(
                "data",
                f"The value is {config.data}, but `founders` has {founder.data} for node {config.node}. Correct one of "
                "them. A node that lost its data needs a new id.",
            )
        if founder.id != config.node and founder.data == config.data:
            yield Break(
                "data",
                f"In `founders`, {config.data} belongs to node {founder.id}, not to node {config.node}.",
            )


def _credentials(config: NodeConfig) -> Iterator[Break]:
    for index, credential in enumerate(config.credentials):
        if len(credential.name.encode()) > IDENTITY_BYTES_MAX:
            path = f"credentials[{index}].name"
            yield Break(
                path,
                f"The name has {len(credential.name.encode())} bytes; the maximum is {IDENTITY_BYTES_MAX}.",
            )
    for name in _repeated([credential.name for credential in config.credentials]):
        yield Break("credentials", f"The name {name!r} occurs twice. Names must be unique.")
    has_peer = any(credential.role is CredentialRole.PEER for credential in config.credentials)
    if not (config.insecure or has_peer or config.tls_directory):
        yield Break(
            "credentials",
            "No credentials have the role `peer`, which members need to authenticate each other. Add them, or set "
            "`insecure = true` if nobody else can connect.",
        )


def _admin(config: NodeConfig) -> Iterator[Break]:
    if not config.admin or config.admin_token_file or config.insecure or config.tls_directory:
        return
    yield Break(
        "admin_token_file",
        f"Whoever reaches the admin endpoint at {config.admin!r} could change the cluster, also other users of this "
        "host. Name a file with a token of at least 32 random bytes, and give it to commands with --token-file.",
    )


def _timing(config: NodeConfig) -> Iterator[Break]:
    heartbeat, election = config.timing.heartbeat_ms, config.timing.election_timeout_ms
    if heartbeat * 3 > election:
        yield Break(
            "timing.heartbeat_ms",
            f"{heartbeat} ms is more than a third of the election timeout of {election} ms, so one lost heartbeat "
            "could start an election. Reduce it.",
        )


def _sizes(config: NodeConfig) -> Iterator[Break]:
    limits = config.limits
    frame = -(-(FRAME_HEADER_BYTES + limits.payload_bytes) // FRAME_ALIGNMENT_BYTES) * FRAME_ALIGNMENT_BYTES
    block = max(frame, BLOCK_BYTES_MIN)
    for name, found, least in (
        ("segment_bytes", limits.segment_bytes, block + SEGMENT_HEAD_BYTES),
        ("uncommitted_bytes", limits.uncommitted_bytes, block),
        ("inflight_bytes", limits.inflight_bytes, block),
    ):
        if found < least:
            yield Break(
                f"limits.{name}",
                f"{found} bytes are too few: messages of {limits.payload_bytes} bytes need at least {least}. Raise it, "
                "or lower limits.payload_bytes.",
            )
    # Two adjacent blocks always contain at least one full block of frames, wherever the frames begin and end.
    sure = limits.buffer_bytes // block // 2 * block
    needed = limits.uncommitted_bytes + 2 * block
    if sure < needed:
        yield Break(
            "limits.buffer_bytes",
            f"{limits.buffer_bytes} bytes are too few: limits.uncommitted_bytes needs at least "
            f"{2 * (-(-needed // block)) * block} bytes. Raise it, or lower limits.uncommitted_bytes.",
        )


def _repeated[T: Hashable](values: Iterable[T]) -> Iterator[T]:
    seen: set[T] = set()
    for value in values:
        if value in seen:
            yield value
        seen.add(value)
