"""Offers every `sequencer` command that takes `ConnectionOptions` as a command of the plugin.

Such a command keeps its code and its own options. The options of Kubernetes replace those of the connection: the plugin
opens access to the cluster, sets the connection's variables, and calls the command in this process. So a new command
needs no entry here, unless the operator owns what it changes.
"""

import copy
import inspect
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import fields, replace
from typing import Annotated, Any, get_args

import typer

from sequencer.cli.bench_sweep import SweepOptions
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.failures import reporting_failure
from sequencer.cli.kubectl.advice import Advice
from sequencer.cli.kubectl.options import (
    ClusterArgument,
    ClusterOption,
    ContextOption,
    NamespaceOption,
    StoreOption,
)
from sequencer.cli.option_groups import command_name
from sequencer.cli.output import Output, advise_for, print_note
from sequencer.errors import FailedError, SequencerError
from sequencer.kubernetes import Kubectl, Service, read_cluster
from sequencer.kubernetes._access import Access, open_access
from sequencer.kubernetes._ownership import Ownership

Values = dict[str, Any]
"""The values of a command's parameters, by name."""

_CONNECTION = {field.name for field in fields(ConnectionOptions)}
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)

LOCAL = ("profile",)
"""Commands that take the options of a connection only to save them."""
STORES_ONLY = tuple(
    f"backup {name}"
    for name in ("status", "verify", "drill", "restore", "lost", "fetch", "list", "delete", "upload")
)
"""Commands that need no member, and so also work while no pod runs. Their --cluster may name any stored cluster."""


def _service(owner: Ownership, given: Values) -> Service | None:
    if given["name"] is None and given["service_id"] is None:
        raise typer.BadParameter("name the service with --name.")
    return owner.service(given["name"], given["service_id"])


CHECKS: dict[str, Callable[[Ownership, Values], None]] = {
    "leader transfer": lambda owner, given: owner.check_transfer(given["member"]),
    "member add": lambda owner, _: owner.refuse_member_change(),
    "member promote": lambda owner, _: owner.refuse_member_change(),
    "member remove": lambda owner, _: owner.refuse_member_change(),
    "backup archiver": lambda owner, _: owner.check_archive_change(),
    "backup release-hold": lambda owner, _: owner.check_archive_change(),
    "secondary status": lambda owner, _: owner.refuse_secondary(),
    "secondary switchover": lambda owner, _: owner.refuse_secondary(),
    "secondary failover": lambda owner, _: owner.refuse_secondary(),
    "gateway run": lambda owner, given: owner.check_replica(owner.gateway(given["group"])),
    "reader run": lambda owner, given: owner.check_replica(owner.reader(given["name"])),
    "reader delete": lambda owner, given: owner.check_reader_deletion(owner.reader(given["name"])),
    "service run": lambda owner, given: owner.check_replica(_service(owner, given)),
    "service canary start": lambda owner, given: owner.check_replica(_service(owner, given)),
    "service promote": lambda owner, given: owner.check_switch(_service(owner, given), "approve"),
    "service abort": lambda owner, given: owner.check_abort(_service(owner, given)),
    "service rollback": lambda owner, given: owner.check_switch(_service(owner, given), "rollback"),
    "service force-promote": lambda owner, given: owner.check_version(
        _service(owner, given), given["version"]
    ),
    "service repair": lambda owner, given: owner.check_version(_service(owner, given), given.get("version")),
    "service rewind": lambda owner, given: owner.check_rewind(_service(owner, given)),
    "service delete": lambda owner, given: owner.check_deletion(_service(owner, given)),
}
"""Commands that change something that the operator may own, each with the check that refuses it then."""


def add_shared_commands(app: typer.Typer, source: typer.Typer, path: tuple[str, ...] = ()) -> None:
    """Add the commands of `source` that talk to a cluster, unless `app` has a command of that name."""
    taken = {command_name(command) for command in app.registered_commands} | (set() if path else set(LOCAL))
    for command in source.registered_commands:
        name, callback = command_name(command), command.callback
        if callback is None or name in taken:
            continue
        if inspect.signature(callback).parameters.keys() >= _CONNECTION:
            shared = copy.copy(command)
            shared.name, shared.callback = name, _on_kubernetes(callback, " ".join((*path, name)))
            shared.help = _help(
                command.help if isinstance(command.help, str) else inspect.getdoc(callback) or ""
            )
            app.registered_commands.append(shared)
    for group in source.registered_groups:
        if group.typer_instance is None or group.name in taken:
            continue
        info = group.typer_instance.info
        inner = typer.Typer(cls=info.cls, no_args_is_help=True, help=info.help)
        add_shared_commands(inner, group.typer_instance, (*path, str(group.name)))
        if inner.registered_commands or inner.registered_groups:
            app.add_typer(inner, name=group.name)


def shared_command(source: typer.Typer, path: str) -> Callable[..., None]:
    """Return one command of a group, for a shorter name in the plugin."""
    name = path.rpartition(" ")[2]
    (callback,) = (one.callback for one in source.registered_commands if command_name(one) == name)
    assert callback is not None  # noqa: S101  # a decorator has registered it
    command = _on_kubernetes(callback, path)
    command.__name__, command.__doc__ = name, _help(inspect.getdoc(callback) or "").replace(path, name)
    return command


@contextmanager
def reach(owner: Ownership, *, with_members: bool = True, with_stores: bool = False) -> Iterator[Access]:
    """Let the `sequencer` commands of this process talk to a cluster on Kubernetes, during the block."""
    kubectl, cluster = owner.kubectl, owner.cluster
    with open_access(
        kubectl, cluster, owner.services, with_members=with_members, with_stores=with_stores
    ) as access:
        if (problem := access.stores.problem) and not with_members:
            raise type(problem)(f"{problem} Or use your own credentials, with --store.")
        access.export()
        try:
            yield access
        except SequencerError:
            if access.stores.problem:
                print_note(
                    f"The credentials of the object stores were not available. {access.stores.problem}"
                )
            raise


def _on_kubernetes(command: Callable[..., None], path: str) -> Callable[..., None]:
    """Return a command with the options of Kubernetes in place of those of the connection."""
    own = inspect.signature(command).parameters
    # A sweep starts its own cluster, which the tunnel does not reach.
    omitted = _CONNECTION | {field.name for field in fields(SweepOptions) if path == "bench"}
    offered = {name: _without_short_n(parameter) for name, parameter in own.items() if name not in omitted}
    added = {
        "store": StoreOption,
        "kube_cluster": ClusterOption,
        "kube_namespace": NamespaceOption,
        "kube_context": ContextOption,
    }
    if path == "top":
        added["kube_name"] = ClusterArgument
    for name, annotation in added.items():
        offered[name] = inspect.Parameter(
            name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=annotation
        )

    def prepare(given: Values, stack: ExitStack) -> tuple[Values, Advice]:
        """Check the command, and open its access to the cluster. Return its values, and the advice for its errors."""
        kubectl = Kubectl(given["kube_namespace"], given["kube_context"])
        selected = given.get("kube_name") or given["kube_cluster"]
        if given["kube_cluster"] not in (None, selected):
            raise typer.BadParameter("two clusters are selected. Use only NAME or --cluster.")
        values = {name: given.get(name, parameter.default) for name, parameter in own.items()}
        is_stored = path in STORES_ONLY and _UUID.fullmatch(selected or "") is not None
        owner = Ownership(kubectl, *read_cluster(kubectl, selected, or_only=is_stored))
        if values.get("take_lease"):
            owner.refuse_lease()
        if path in CHECKS:
            CHECKS[path](owner, values)
        _adjust(path, values, stored=selected if is_stored else owner.cluster.status.cluster_id or None)
        advice = Advice(owner, CHECKS, is_selected=bool(selected), service=values.get("name"))
        if path not in {"subscribe", "query", "trace"} and not path.startswith("log "):
            # Those commands print the content of messages, which must stay as it is.
            advise_for(advice)
        if "replica_address" in values:
            # The command needs an answer from each replica that it is given.
            owner = replace(owner, services=[found] if (found := _service(owner, values)) else [])
        access = stack.enter_context(
            reach(owner, with_members=path not in STORES_ONLY, with_stores=not values["store"])
        )
        if path == "backup restore" and access.stores.forwards():
            raise FailedError(
                f"The store of cluster {owner.cluster.name} is reached through a tunnel that ends with this "
                "command, so the services of a cluster on this host could not read their state. Restore on "
                "Kubernetes with spec.bootstrap.restore, or give --store a URL that this host reaches."
            )
        return values, advice

    def run(**given: Any) -> None:  # noqa: ANN401  # the values of any options
        with ExitStack() as stack:
            # The command reports its own failures.
            with reporting_failure(own, given):
                values, advice = prepare(given, stack)
            try:
                command(**values)
            except SequencerError:
                # The error is no content of a message, so its advice is adapted for every command.
                advise_for(advice)
                raise
            except typer.BadParameter as error:
                error.message = advice.adapt(error.message)
                raise

    run.__signature__ = inspect.Signature(list(offered.values()))  # type: ignore[attr-defined]
    run.__annotations__ = {name: one.annotation for name, one in offered.items()}
    return run


def _adjust(path: str, values: Values, *, stored: str | None) -> None:
    """Set the values whose defaults would not refer to the cluster on Kubernetes, or differ in release 0.2.0."""
    if values.get("read_at") == "near":
        # Through the tunnel, all nodes are equally near, and none can be probed.
        values["read_at"] = "any"
    if path in STORES_ONLY:
        values["cluster"] = stored
    elif path == "bench":
        values["existing"] = True
    elif path == "top" and values["count"] is None:
        values["once"] |= values["output"] is Output.JSON or not sys.stdout.isatty()


def _without_short_n(parameter: inspect.Parameter) -> inspect.Parameter:
    """Return an option without the flag -n, which selects the namespace in every plugin of `kubectl`."""
    kind, info, *rest = get_args(parameter.annotation)
    if "-n" not in (info.param_decls or ()):
        return parameter
    info = copy.copy(info)
    info.param_decls = tuple(flag for flag in info.param_decls if flag != "-n")
    return parameter.replace(annotation=Annotated[kind, info, *rest])


def _help(text: str) -> str:
    """Return the help of a command, with its example for the plugin."""
    text, _, example = text.partition("Example: ")
    example = re.sub(r" --(node|connect|cluster|dir|profile|tls-dir|token-file) \S+", "", example)
    return text + (example and "Example: " + re.sub(r"(^|\| )sequencer ", r"\1kubectl sequencer ", example))
