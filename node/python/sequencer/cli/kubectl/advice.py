"""Adapts the advice of `sequencer` commands to a cluster on Kubernetes.

Invariant: the plugin advises no command that it would refuse, unless it also says what to do first. Each advised
command passes the same check as a command that the user runs.
"""

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, NamedTuple

from sequencer._problems import Step, in_shell, respell
from sequencer.errors import FailedError
from sequencer.kubernetes._ownership import Ownership

_INSTEAD = {
    "member add": "kubectl scale seq/{cluster} --replicas NUMBER",
    "member promote": "kubectl sequencer status {cluster}",
    "member remove": "kubectl scale seq/{cluster} --replicas NUMBER",
    "service run": "kubectl describe pods --selector sequencer.dev/service={service}",
    "service canary start": "kubectl edit sms {service}",
    "service canary promote": "kubectl sequencer approve {service}",
    "service canary abort": "kubectl sequencer abort {service}",
    "service canary rollback": "kubectl sequencer rollback {service}",
}
"""Commands that replace refused ones. The others work after the step that their refusal names."""

_STATUS = "`kubectl sequencer status {cluster}{suffix}`"
_MEMBERS = (
    f"{_STATUS} says why a member does not run. If its Kubernetes node or its disk is gone for good, see "
    "docs/guides/kubernetes-members.md."
)
_NETWORK = (
    f"See {_STATUS}. If the members run, check the network between their pods, and all NetworkPolicies."
)
_CERTIFICATES = (
    "See the conditions CertificatesValid and Encrypted in `kubectl describe seq {cluster}{suffix}`, and check that "
    "the operator runs; see docs/guides/certificates.md."
)
_RECORDS = f"The plugin takes addresses and credentials from the resource and its Secrets: see {_STATUS}."
_UPGRADE = "Upgrade all members with `kubectl sequencer upgrade {cluster} --image IMAGE{suffix}`."
_ARCHIVER = (
    "Check that spec.backup names this store, and read the log of the archiver with "
    "`kubectl logs {cluster}-backup-0{suffix}`."
)
FINDINGS = {
    **dict.fromkeys(("unreachable", "admin_unreachable", "log_unreachable", "member_cut_off"), _NETWORK),
    **dict.fromkeys(("admin_refuses", "log_refuses", "no_log_credentials", "not_listed"), _RECORDS),
    **dict.fromkeys(("other_cluster", "wrong_address", "no_admin_endpoint", "no_address"), _RECORDS),
    **dict.fromkeys(
        ("own_certificate_invalid", "tls_fails", "member_tls_fails", "reload_fails"), _CERTIFICATES
    ),
    **dict.fromkeys(("certificate_expired", "certificate_expires"), _CERTIFICATES),
    **dict.fromkeys(("store_empty", "store_of_other_cluster", "store_lags", "store_not_written"), _ARCHIVER),
    **dict.fromkeys(("old_release", "member_too_old"), _UPGRADE),
    **dict.fromkeys(
        ("learner", "no_member"), f"The operator adds, promotes and removes members: see {_STATUS}."
    ),
    "member_down": _MEMBERS,
    "no_majority": f"{_MEMBERS} If the disks of a majority are lost, see docs/guides/backup-kubernetes.md.",
    "mixed_releases": f"The operator restarts one member after another. If {_STATUS} shows no upgrade, it says why.",
    "storage_failed": (
        "Read the reason with `kubectl sequencer logs {cluster} --level warning{suffix}`. If the disk is faulty, run "
        "`kubectl sequencer replace {cluster} MEMBER{suffix}`."
    ),
    "no_tls": "Turn on TLS with `spec.tls`; see docs/guides/certificates.md.",
    "plain_programs": "Give them certificates, and then set `spec.tls.plainPrograms` to false.",
    "no_backup": "For a backup, set `spec.backup`; see docs/guides/backup-kubernetes.md.",
}
"""Advice for those findings of `doctor` whose own advice is about processes and files that the operator manages."""


class _Translation(NamedTuple):
    """A step on Kubernetes.

    Attributes:
        first: What the user must do before the command works; empty for nothing.
        purpose: What the command does, if that differs from the purpose of the step.
    """

    command: str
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

    def by_code(self) -> dict[str, str]:
        """Return the advice that replaces that of findings, by their codes."""
        names = {"cluster": self.owner.cluster.name, "suffix": self.owner.kubectl.suffix}
        return {code: text.format(**names) for code, text in FINDINGS.items()}

    def by_step(self) -> dict[Step, str]:
        """Return the sentences that replace single steps of findings."""
        # Only `doctor` needs this import, and each command would wait for it.
        from sequencer.monitoring.doctor import _disks

        runs = f"Check that pod {self.owner.cluster.name}-backup-0 runs"
        return {
            _disks.SET_LIMIT: "Set `spec.log.retainBytes`, so that the leader trims the log that nobody holds.",
            _disks.CHECK_ARCHIVER: f"{runs}.",
            _disks.CHECK_STORE: f"{runs}, and reaches this store.",
            _disks.START_ARCHIVER: "To let the archive keep this log instead, set `spec.backup`.",
        }

    def adapt(self, text: str) -> str:
        """Return a text whose commands refer to the cluster on Kubernetes."""
        return respell(text, self.spell)

    def spell(self, step: Step) -> str:
        """Return the command that does the work of a step on Kubernetes, in quotes."""
        if step.is_local:
            return in_shell()(step)
        if step.command == "backup archiver" and "--store" in step.arguments:
            return (
                f"`kubectl edit seq {self.owner.cluster.name}{self.owner.kubectl.suffix}` and set spec.backup"
            )
        found = self._translate(step)
        return f"`{found.command}` (not yet: {found.first})" if found.first else f"`{found.command}`"

    def remedy(self, step: Step) -> str:
        """Return a step that repairs a service as one line, which ends with its command."""
        found = self._translate(step)
        note = found.first and f"  # Not yet: {found.first}"
        return f"{found.purpose or step.purpose}: {found.command}{note}"

    def _translate(self, step: Step) -> _Translation:
        cluster, place = self.owner.cluster.name, self.owner.kubectl.suffix
        suffix = f" --cluster {cluster}" * self.is_selected + place
        if step.command == "status":
            return _Translation(f"kubectl sequencer connect{suffix} -- sequencer {step.words}")
        if step.command == "finalize":
            return _Translation(f"kubectl sequencer finalize {cluster}{place}")
        # The last --cluster counts, and that must be the stored cluster which the command names.
        at = (*step.arguments, "--cluster").index("--cluster")
        start, rest = Step("", step.command, step.arguments[:at]), shlex.join(step.arguments[at:])
        command = f"kubectl sequencer {start.words}{suffix} {rest}".rstrip()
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
        place = self.owner.kubectl.suffix
        command = _INSTEAD[step.command].format(cluster=self.owner.cluster.name, service=service)
        if step.needs_change:
            return _Translation(f"kubectl edit sms {service}{place}")
        if step.command == "service run":
            return _Translation(command + place, purpose="Find out why its pods do not answer")
        if "--may-lose" not in step.arguments:
            return _Translation(command + place)
        if step.command == "service canary rollback":
            return _Translation(f"{command} --may-lose{place}")
        return _Translation(command + place, first="list status.canary.lost in spec.canary.mayLose")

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
