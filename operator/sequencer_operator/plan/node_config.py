"""Writes the TOML configuration file of a member, which docs/reference/node-config.md describes."""

from sequencer_operator.api.cluster import NetworkMode, SequencerClusterSpec
from sequencer_operator.plan.facts import Identity, Member

DATA_PATH = "/var/lib/sequencer"
CONFIG_PATH = "/etc/sequencer"
SECRETS_PATH = "/etc/sequencer-secrets"

CREDENTIALS = (("peers", "peer"), ("clients", "client"), ("services", "operator"), ("operator", "operator"))
"""Names of the credentials, each with its role. The name is also its key in the Secret."""
ADMIN_TOKEN_KEY = "admin-token"  # noqa: S105  # a name, no token


def link_address(spec: SequencerClusterSpec, member: Member) -> str:
    """Return the address of a member for other members and for clients."""
    return f"{bracketed(member.host)}:{spec.network.ports.link}"


def bracketed(host: str) -> str:
    """Put an IPv6 address in brackets, as required before a port."""
    return f"[{host}]" if ":" in host else host


def wildcard(*, is_ipv6: bool) -> str:
    """Return the wildcard address. `[::]` also accepts IPv4 connections, but fails if IPv6 is disabled."""
    return "[::]" if is_ipv6 else "0.0.0.0"  # noqa: S104  # the pod's own network


def node_config(spec: SequencerClusterSpec, identity: Identity, member: Member) -> str:
    """Write the configuration of one member."""
    is_host = spec.network.mode is NetworkMode.HOST
    # On the host network, the member listens only on its advertised address.
    listen = bracketed(member.host) if is_host else wildcard(is_ipv6=identity.is_ipv6)
    lines = [
        f"cluster = {_text(identity.cluster)}",
        f"node = {member.id}",
        f"data = {_text(member.data)}",
        f"directory = {_text(DATA_PATH)}",
        f"listen = {_text(f'{listen}:{spec.network.ports.link}')}",
        f"advertise = {_text(link_address(spec, member))}",
        f"admin = {_text(f'{listen}:{spec.network.ports.admin}')}",
        f"admin_token_file = {_text(f'{SECRETS_PATH}/{ADMIN_TOKEN_KEY}')}",
        f"durability = {_text(spec.log.durability.value.lower())}",
        f"idle = {_text(spec.idle.value.lower())}",
        "",
        "[limits]",
        f"segment_bytes = {spec.log.segment_bytes}",
        f"reserve_bytes = {spec.log.reserve_bytes}",
        f"retain_bytes = {spec.log.retain_bytes}",
        "",
        "[timing]",
        f"heartbeat_ms = {spec.consensus.heartbeat_ms}",
        f"election_timeout_ms = {spec.consensus.election_timeout_ms}",
    ]
    # Released members refuse a setting that they do not know.
    if spec.consensus.run_ahead_us is not None:
        lines.append(f"run_ahead_us = {spec.consensus.run_ahead_us}")
    for one in identity.founders if member.is_founder else ():
        lines += ["", "[[founders]]", f"id = {one.id}", f"data = {_text(one.data)}"]
    # The node with the higher id connects, so a later member needs the addresses of the learners.
    for one in (*identity.members, *(one for one in identity.learners if not one.is_leaving)):
        lines += ["", "[[peers]]", f"id = {one.id}", f"address = {_text(link_address(spec, one))}"]
    for name, role in CREDENTIALS:
        lines += [
            "",
            "[[credentials]]",
            f"name = {_text(name)}",
            f"secret_file = {_text(f'{SECRETS_PATH}/{name}')}",
            f"role = {_text(role)}",
        ]
    return "\n".join(lines) + "\n"


def has_address(config: str, member: Member) -> bool:
    """Return whether a configuration has the present host of a member."""
    return f'id = {member.id}\naddress = "{bracketed(member.host)}:' in config


def _text(value: str) -> str:
    """Quote a basic TOML string. All values are names or paths, so they need no escape sequences."""
    assert value.isprintable() and not set(value) & {'"', "\\"}, value  # noqa: S101  # the API server has checked it
    return f'"{value}"'
