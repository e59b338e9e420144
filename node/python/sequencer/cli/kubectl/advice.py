"""Adapts the advice of `sequencer` commands to a cluster on Kubernetes.

Invariant: the plugin advises no command that it would refuse, unless it also says what to do first. Each advised
command passes the same check as a command that the user runs.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple

from msgspec.structs import replace

from sequencer._problems import Step, in_shell, respell
from sequencer.admin._gateway_holds import GIVE_STORES
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import on_kubernetes, with_suffix
from sequencer.kubernetes._ownership import Ownership
from sequencer.node.upgrade_check import ON_KUBERNETES

_INSTEAD = {
    "member add": on_kubernetes("scale", "seq/{cluster}", "--replicas", "NUMBER"),
    "member promote": on_kubernetes("sequencer status", "{cluster}"),
    "member remove": on_kubernetes("scale", "seq/{cluster}", "--replicas", "NUMBER"),
    "service run": on_kubernetes("describe", "pods", "--selector", "sequencer.dev/service={service}"),
    "service canary start": on_kubernetes("edit", "sms", "{service}"),
    "service promote": on_kubernetes("sequencer approve", "{service}"),
    "service abort": on_kubernetes("sequencer abort", "{service}"),
    "service rollback": on_kubernetes("sequencer rollback", "{service}"),
}
"""Commands that replace refused ones. The others work after the step that their refusal names."""


def _status(purpose: str) -> Step:
    return on_kubernetes("sequencer status", "{cluster}", purpose=purpose)


_MEMBERS = (
    _status("{command} says why a member does not run."),
    Step("If its Kubernetes node or its disk is gone for good, see docs/guides/kubernetes-members.md."),
)
_NETWORK = (
    _status("See {command}."),
    Step("If the members run, check the network between their pods, and all NetworkPolicies."),
)
_CERTIFICATES = (
    on_kubernetes(
        "describe",
        "seq",
        "{cluster}",
        purpose="See the conditions CertificatesValid and Encrypted in {command},",
    ),
    Step("and check that the operator runs; see docs/guides/certificates.md."),
)
_RECORDS = (
    _status("The plugin takes addresses and credentials from the resource and its Secrets: see {command}."),
)
_UPGRADE = (
    on_kubernetes(
        "sequencer upgrade", "{cluster}", "--image", "IMAGE", purpose="Upgrade all members with {command}."
    ),
)
_ARCHIVER = (
    Step("Check that spec.backup names this store,"),
    on_kubernetes("logs", "{cluster}-backup-0", purpose="and read the log of the archiver with {command}."),
)
FINDINGS: dict[str, tuple[Step, ...]] = {
    **dict.fromkeys(("unreachable", "admin_unreachable", "log_unreachable", "member_cut_off"), _NETWORK),
    **dict.fromkeys(("admin_refuses", "log_refuses", "no_log_credentials", "not_listed"), _RECORDS),
    **dict.fromkeys(("other_cluster", "wrong_address", "no_admin_endpoint", "no_address"), _RECORDS),
    **dict.fromkeys(
        ("own_certificate_invalid", "tls_fails", "member_tls_fails", "reload_fails"), _CERTIFICATES
    ),
    **dict.fromkeys(("certificate_expired", "certificate_expires"), _CERTIFICATES),
    **dict.fromkeys(("store_empty", "store_of_other_cluster", "store_lags", "store_not_written"), _ARCHIVER),
    "secondary": (_status("To see whether it could take over, run {command}."),),
    **dict.fromkeys(("old_release", "member_too_old"), _UPGRADE),
    **dict.fromkeys(
        ("learner", "learner_away", "no_member"),
        (_status("The operator adds, promotes and removes members: see {command}."),),
    ),
    "never_started": (
        _status("Apply its StateMachineService. If that exists, {command} says why it waits."),
    ),
    "member_down": _MEMBERS,
    "no_majority": (
        *_MEMBERS,
        Step("If the disks of a majority are lost, see docs/guides/backup-kubernetes.md."),
    ),
    "mixed_releases": (
        _status(
            "The operator restarts one member after another. If {command} shows no upgrade, it says why."
        ),
    ),
    "storage_failed": (
        on_kubernetes(
            "sequencer logs", "{cluster}", "--level", "warning", purpose="Read the reason with {command}."
        ),
        on_kubernetes("sequencer replace", "{cluster}", "MEMBER", purpose="If the disk is faulty"),
    ),
    **{code: (Step(text),) for code, text in ON_KUBERNETES.items()},
    "no_tls": (Step("Turn on TLS with `spec.tls`; see docs/guides/certificates.md."),),
    "plain_programs": (Step("Give them certificates, and then set `spec.tls.plainPrograms` to false."),),
    "no_backup": (Step("For a backup, set `spec.backup`; see docs/guides/backup-kubernetes.md."),),
}
"""Advice for those findings of `doctor` whose own advice is about processes and files that the operator manages."""


class _Translation(NamedTuple):
    """A step on Kubernetes.

    Attributes:
        first: What the user must do before the command works; empty for nothing.
        purpose: What the command does, if that differs from the purpose of the step.
    """

    step: Step
    first: str = ""
    purpose: str = ""


@dataclass(frozen=True)
class Advice:
    """Advice for one cluster.

    Attributes:
        owner: The cluster and its services.
        checks: The check of each command that the plugin may refuse, by its words.
        is_selected: Whether advised commands must name the cluster.
        service: Name of the service that advice without a name is about; None if it is unknown.
    """

    owner: Ownership
    checks: Mapping[str, Callable[[Ownership, dict[str, Any]], None]]
    is_selected: bool = False
    service: str | None = None

    def by_code(self) -> dict[str, tuple[Step, ...]]:
        """Return the steps that replace those of findings, by their codes."""
        return {code: tuple(map(self._here, steps)) for code, steps in FINDINGS.items()}

    def by_step(self) -> dict[Step, str]:
        """Return the sentences that replace single steps of findings."""
        # Only `doctor` needs this import, and each command would wait for it.
        from sequencer.monitoring.doctor import _disks

        runs = f"Check that pod {self.owner.cluster.name}-backup-0 runs"
        return {
            _disks.SET_LIMIT: "Set `spec.backup` or `spec.log.retainBytes`, so that the leader trims the log.",
            _disks.CHECK_ARCHIVER: f"{runs}.",
            _disks.CHECK_STORE: f"{runs}, and reaches this store.",
            _disks.START_ARCHIVER: "To let the archive keep this log instead, set `spec.backup`.",
            GIVE_STORES: "To let the archive keep this log instead, set `spec.backup`.",
        }

    def adapt(self, text: str) -> str:
        """Return a text whose commands refer to the cluster on Kubernetes."""
        return respell(text, self.spell)

    def spell(self, step: Step) -> str:
        """Return the command that does the work of a step on Kubernetes, in quotes."""
        if step.is_local:
            return in_shell()(step)
        if step.command == "backup archiver" and "--store" in step.arguments:
            return in_shell()(self._here(on_kubernetes("edit", "seq", "{cluster}"))) + " and set spec.backup"
        found = self._translate(step)
        return in_shell()(found.step) + (found.first and f" (not yet: {found.first})")

    def remedy(self, step: Step) -> str:
        """Return a step that repairs a service as one line, which ends with its command."""
        found = self._translate(step)
        note = found.first and f"  # Not yet: {found.first}"
        return f"{found.purpose or step.purpose}: kubectl {found.step.words}{note}"

    def _here(self, step: Step, *flags: str, service: object = None) -> Step:
        """Return a step of the tables with its names, further flags, and the namespace."""
        named = (one.format(cluster=self.owner.cluster.name, service=service) for one in step.arguments)
        return with_suffix(replace(step, arguments=(*named, *flags)), self.owner.kubectl.suffix)

    def _translate(self, step: Step) -> _Translation:
        place = ["--cluster", self.owner.cluster.name] * self.is_selected + self.owner.kubectl.command()[1:]
        if step.command == "status":
            return _Translation(
                on_kubernetes("sequencer connect", *place, "--", "sequencer", "status", *step.arguments)
            )
        if step.command == "finalize":
            return _Translation(self._here(on_kubernetes("sequencer finalize", "{cluster}")))
        # The last --cluster counts, and that must be the stored cluster which the command names.
        at = (*step.arguments, "--cluster").index("--cluster")
        command = on_kubernetes(
            f"sequencer {step.command}", *step.arguments[:at], *place, *step.arguments[at:]
        )
        if step.command not in self.checks or (given := self._values(step)) is None:
            return _Translation(command)
        try:
            self.checks[step.command](self.owner, given)
        except FailedError as refusal:
            if step.command not in _INSTEAD:
                return _Translation(command, first=str(refusal))
            service = self.owner.service(given["name"], given["service_id"])
            return self._instead(step, service and service.name)
        return _Translation(command)

    def _instead(self, step: Step, service: object) -> _Translation:
        """Return the replacement for a command that the plugin refuses."""
        command = self._here(_INSTEAD[step.command], service=service)
        if step.needs_change:
            return _Translation(self._here(on_kubernetes("edit", "sms", str(service))))
        if step.command == "service run":
            return _Translation(command, purpose="Find out why its pods do not answer")
        consents = [word for pair in pairwise(step.arguments) if pair[0] == "--accept" for word in pair]
        if consents and step.command != "service rollback":
            return _Translation(command, first="list status.canary.lost in spec.canary.mayLose")
        return _Translation(self._here(_INSTEAD[step.command], *consents, service=service))

    def _values(self, step: Step) -> dict[str, Any] | None:
        """Return the values that the checks need; None if the advice does not say which service it means."""
        words = step.arguments
        options = dict(pairwise(words))
        first = next((word for word in words[:1] if not word.startswith("-") and ":" not in word), None)
        name, number = options.get("--name") or first or self.service, options.get("--service-id", "")
        if step.command.split()[0] == "service" and name is None:
            return None
        service_id, version = int(number) if number.isdecimal() else None, options.get("--version", "")
        service = self.owner.service(name, service_id)
        return {
            "name": name,
            "service_id": service_id,
            "version": int(version) if version.isdecimal() else service and service.spec.version,
            "member": int(first) if first and first.isdecimal() else None,
            "group": options.get("--group", ""),
        }
