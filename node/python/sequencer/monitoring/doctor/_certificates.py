"""Judges the certificates of this program and of the nodes."""

from collections.abc import Iterator
from datetime import timedelta

from sequencer._system._certificate_dates import Validity
from sequencer._text._units import span_text
from sequencer.monitoring.doctor._findings import Finding, Verdict, listed, nodes_text
from sequencer.monitoring.doctor._observations import Observations, Problem

_ENOUGH = timedelta(days=30)
"""A certificate with this much time left needs no warning, however long its lifetime is."""


def certificate_failures(seen: Observations) -> Iterator[Finding]:
    """Report certificates that keep this program from the nodes. The check `connection` shares these findings."""
    if seen.own is not None and seen.own.error:
        yield Finding(
            Verdict.FAILED,
            "own_certificate_invalid",
            f"No node was asked, because this program's certificate cannot work: {seen.own.error}",
            f"Put valid files into {seen.own.directory}, or name another directory with --tls-dir.",
        )
    if refused := [one for one in (*seen.admins, *seen.logs) if one.problem is Problem.CERTIFICATE]:
        yield Finding(
            Verdict.FAILED,
            "tls_fails",
            f"TLS fails with {listed(one.address for one in refused)}: {refused[0].error.rstrip('.')}.",
            "Both sides need a current certificate with the same domain, and the CA of the other side in their ca.crt. "
            "Leave out --tls-dir and SEQUENCER_TLS_DIR if the cluster uses no TLS.",
        )


def judge_certificates(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `certificates`."""
    yield from certificate_failures(seen)
    if seen.own is not None and not seen.own.error:
        renew = f"Renew the files in {seen.own.directory}."
        yield _expiry(seen, f"this program ({seen.own.name})", seen.own.validities, renew)
    secured = {one.node: one.tls for one in seen.nodes if one.tls is not None}
    yield from seen.unchecked(needs_process=bool(secured))
    if plain := [one.node for one in seen.nodes if one.tls is None]:
        yield Finding(
            Verdict.WARNING if secured else Verdict.NOTE,
            "no_tls",
            f"There are no certificates on {nodes_text(plain)}, so the traffic is not encrypted.",
            "Set `tls_directory` in the configuration; see docs/guides/certificates-by-hand.md.",
        )
    by_chain: dict[tuple[Validity, ...], list[int]] = {}
    by_error: dict[str, list[int]] = {}
    for node, process in seen.processes.items():
        if node in secured:
            by_chain.setdefault(process.certificates, []).append(node)
        if process.reload_error:
            by_error.setdefault(process.reload_error, []).append(node)
    renew = "Renew the files in `tls_directory`; a node loads them within a second."
    for validities, nodes in by_chain.items():
        yield _expiry(seen, nodes_text(nodes), validities, renew)
    for error, nodes in by_error.items():
        yield Finding(
            Verdict.WARNING,
            "reload_fails",
            f"The new files in `tls_directory` are not in use on {nodes_text(nodes)}, and would prevent a "
            f"start: {error}",
            "Correct the files; a node loads them within a second.",
        )
    if refusals := [(node, *one) for node, tls in secured.items() for one in tls.refusals.items()]:
        yield Finding(
            Verdict.FAILED,
            "member_tls_fails",
            f"TLS fails between members: {listed(f'from {node} to {other}' for node, other, _ in refusals)}. "
            f"Node {refusals[0][0]} reports: {refusals[0][2]}",
            "Give both members a current certificate of `members` with the same domain, from a CA that both trust.",
        )
    if names := sorted({name for tls in secured.values() for name in tls.plain_programs}):
        yield Finding(
            Verdict.NOTE,
            "plain_programs",
            f"Programs with these credentials still connect without TLS, and bypass all permissions: {listed(names)}.",
            "Give them certificates, and then turn off `plain_programs`.",
        )


def _expiry(seen: Observations, owner: str, validities: tuple[Validity, ...], renew: str) -> Finding:
    """Judge the certificate of a chain that needs attention first."""
    if not validities:
        text = f"The dates in the certificate of {owner} cannot be read."
        return Finding(
            Verdict.UNKNOWN, "certificate_unreadable", text, "Read them with `openssl x509 -dates`."
        )

    def is_due(one: Validity) -> bool:
        return one.end - seen.now < min(_ENOUGH, (one.end - one.begin) * seen.thresholds.certificate_left)

    # If a certificate ends together with its CA, renewing it alone does not help.
    first = min(validities, key=lambda one: (not is_due(one), one.end, one.of != "ca"))
    what = f"The certificate of {owner}" if first.of == "identity" else f"A CA of {owner}"
    left_s, end = (first.end - seen.now).total_seconds(), f"{first.end:%Y-%m-%d %H:%M} UTC"
    if first.of == "ca":
        renew = f"Add a new CA to every ca.crt first, and issue new certificates with it. {renew}"
    if left_s <= 0:
        text = f"{what} expired at {end}. Open connections stay, but new ones fail."
        return Finding(Verdict.FAILED, "certificate_expired", text, renew)
    if is_due(first):
        text = f"{what} expires in {span_text(left_s)}, at {end}."
        return Finding(Verdict.WARNING, "certificate_expires", text, renew)
    return Finding(Verdict.OK, "certificate_valid", f"{what} is valid for {span_text(left_s)}, until {end}.")
