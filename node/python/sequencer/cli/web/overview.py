"""The page "Overview". Each part loads by itself, so a store that does not answer delays only its own."""

from sequencer.admin._secondary import judge_secondary
from sequencer.catalogue.values import WRITES, Catalogue, Use
from sequencer.cli.output import current_platform
from sequencer.cli.web.address import Address
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.errors import SequencerError
from sequencer.monitoring import Verdict
from sequencer.monitoring.doctor._gateways import gateway_state

_CLIENTS = ("client", "clients")
Program = tuple[str, str]
"""Kind and name."""


def page(source: Source, _: Address) -> str:
    """Return the places of the parts."""
    return render("overview", command=source.command)


def problems(source: Source, _: Address) -> str:
    """Return the findings of `doctor`, the worst first."""
    found, order = source.diagnosis(), list(reversed(Verdict))
    findings = [one for one in found.findings if one.verdict is not Verdict.OK]
    findings.sort(key=lambda one: order.index(one.verdict))
    return render("problems", diagnosis=found, findings=findings)


def programs(source: Source, _: Address) -> str:
    """Return the report of `top`, with the gateways of the catalogue."""
    try:
        report = source.report()
    except SequencerError:
        if not _is_secondary(source):
            raise
        return render("waiting")
    gateways = {one.name: "unknown" for one in source.types().catalogue.parts if one.kind == "gateway"}
    if (leader := source.status().leader) is not None:
        gateways |= {one.name: gateway_state(leader, one) for one in leader.gateways or ()}
    for trouble in sorted(report.troubled_gateways, key=lambda one: bool(one.halt)):
        gateways[trouble.group] = "halted" if trouble.halt else "cannot save"
    return render(
        "programs",
        report=report,
        names=source.types().services,
        health={one.name: one for one in report.health},
        services=[one for one in report.services if one.state != "deleted"],
        gateways=sorted(gateways.items()),
    )


def flows(source: Source, _: Address) -> str:
    """Return who sends what to whom, according to the catalogue."""
    catalogue = source.types().catalogue
    return render("flows", flows=_flows(catalogue), names=catalogue.names())


def _flows(catalogue: Catalogue) -> list[tuple[Program, Program, list[int]]]:
    """Return the schemas for each sender and receiver; those of clients first."""
    senders: dict[int, set[Program]] = {}
    receivers: dict[int, set[Program]] = {}
    for part in catalogue.parts:
        for entry in part.current(WRITES):
            if catalogue.is_writer(part, entry):
                senders.setdefault(entry.schema, set()).add((part.kind, part.name))
        for entry in part.current(Use.HANDLES | Use.ANSWERS):
            receivers.setdefault(entry.schema, set()).add((part.kind, part.name))
    found: dict[tuple[Program, Program], list[int]] = {}
    for schema in sorted({*senders, *receivers}):
        owner = catalogue.owners.get(schema)
        unknown = (
            _CLIENTS
            if owner is None or owner.service is None
            else ("service", catalogue.services[owner.service])
        )
        for sender in senders.get(schema, {unknown}):
            # A gateway follows its own commands in the log.
            for receiver in receivers.get(schema, {_CLIENTS}) - (
                {sender} if sender[0] == "gateway" else set()
            ):
                found.setdefault((sender, receiver), []).append(schema)
    return [(*pair, schemas) for pair, schemas in sorted(found.items())]


def backup(source: Source, _: Address) -> str:
    """Return the window of each store, as `backup status` prints it."""
    urls = source.admin.connection.stores
    lacks = [one for one in source.diagnosis().findings if one.code in ("no_backup", "no_store_named")]
    if lacks or not urls:
        return render("backup", lacks=lacks, urls=urls, summaries=[])
    # The libraries of the stores load slowly.
    from sequencer.backup import BackupStores

    # A secondary has no log of its own yet.
    cluster = None if _is_secondary(source) else source.diagnosis().cluster
    return render("backup", lacks=[], urls=urls, summaries=BackupStores(urls).status(cluster))


def secondary(source: Source, _: Address) -> str:
    """Return the verdict of `secondary status`, if the console shows a secondary site."""
    is_secondary = _is_secondary(source)
    # On Kubernetes, the operator judges the site, with the settings of its resource.
    is_judged = is_secondary and current_platform() is None
    found = judge_secondary(source.admin, source.admin.connection.replica_addresses) if is_judged else None
    return render("secondary", is_secondary=is_secondary, found=found)


def _is_secondary(source: Source) -> bool:
    return any(one.code == "secondary" for one in source.diagnosis().findings)
