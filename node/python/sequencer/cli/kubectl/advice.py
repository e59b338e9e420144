"""Adapts the advice of `sequencer` commands to a cluster on Kubernetes.

Invariant: the plugin advises no command that it would refuse, unless it also says what to do first. Each advised
command passes the same check as a command that the user runs.
"""

import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from sequencer._problems import Step
from sequencer.errors import FailedError
from sequencer.kubernetes._ownership import Ownership

_QUOTED = re.compile(
    r"`sequencer (?!dev|node|new|lint|manifests|profile|stat\b|log verify|backup new-key|bench --sweep)([^`]+)`"
)
_REMEDY = re.compile(r"^( *(?:-> )?)(.+): sequencer (service [^`\n]+)$", re.MULTILINE)
"""An indent, a case, and the command that repairs a service then. It ends its line, and has no quotes."""

_PODS = "kubectl describe pods --selector sequencer.dev/service="
_INSTEAD = {
    "member add": "kubectl scale seq/{cluster} --replicas NUMBER",
    "member promote": "kubectl sequencer status {cluster}",
    "member remove": "kubectl scale seq/{cluster} --replicas NUMBER",
    "service run": _PODS + "{service}",
    "service canary start": "kubectl edit sms {service}",
    "service canary promote": "kubectl sequencer approve {service}",
    "service canary abort": "kubectl sequencer abort {service}",
    "service canary rollback": "kubectl sequencer rollback {service}",
}
"""Commands that replace refused ones. The others work after the step that their refusal names."""

PHRASES = {
    "`limits.retain_bytes`": "`spec.log.retainBytes`",
    "Check that `sequencer backup archiver` runs": "Check that pod {cluster}-backup-0 runs",
    "run `sequencer backup archiver`, and give its --store to the replicas too": "set `spec.backup`",
}
"""Parts of advice whose other parts hold everywhere."""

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

    def adapt(self, text: str) -> str:
        """Return a text whose commands and settings refer to the cluster on Kubernetes."""
        for phrase, instead in PHRASES.items():
            text = text.replace(phrase, instead.format(cluster=self.owner.cluster.name))
        return _REMEDY.sub(self._remedy, _QUOTED.sub(lambda found: self._in_quotes(found[1]), text))

    def spell(self, step: Step) -> str:
        """Return the command that does the work of a step on Kubernetes, in quotes."""
        return self._in_quotes(step.words)

    def _in_quotes(self, words: str) -> str:
        if words.startswith("backup archiver --store"):
            return (
                f"`kubectl edit seq {self.owner.cluster.name}{self.owner.kubectl.suffix}` and set spec.backup"
            )
        command, first = self._command(words)
        return f"`{command}` (not yet: {first})" if first else f"`{command}`"

    def _remedy(self, found: re.Match[str]) -> str:
        indent, case, (command, first) = found[1], found[2], self._command(found[3])
        if command.startswith(_PODS) and case.startswith("Correct"):
            command = command.replace(_PODS, "kubectl edit sms ")
        elif command.startswith(_PODS):
            case = "Find out why its pods do not answer"
        return f"{indent}{case}: {command}" + (first and f"  # Not yet: {first}")

    def _command(self, words: str) -> tuple[str, str]:
        """Return the command that does the work of `sequencer WORDS`, and the step before it; empty for none."""
        cluster, place = self.owner.cluster.name, self.owner.kubectl.suffix
        suffix = f" --cluster {cluster}" * self.is_selected + place
        if words.split()[0] == "status":
            return f"kubectl sequencer connect{suffix} -- sequencer {words}", ""
        if words.split()[0] == "finalize":
            return f"kubectl sequencer finalize {cluster}{place}", ""
        # The last --cluster counts, and that must be the stored cluster which the command names.
        start, flag, rest = words.partition(" --cluster ")
        command = f"kubectl sequencer {start}{suffix}{flag}{rest}"
        path = next((one for one in self.checks if f"{words} ".startswith(f"{one} ")), None)
        if path is None or (given := self._values(path, words.removeprefix(path))) is None:
            return command, ""
        try:
            self.checks[path](self.owner, given)
        except FailedError as refusal:
            if path not in _INSTEAD:
                return command, str(refusal)
            service = self.owner.service(given["name"], given["service_id"])
            instead = _INSTEAD[path].format(cluster=cluster, service=service and service.name)
            if "--may-lose" not in words.split():
                return instead + place, ""
            if path == "service canary rollback":
                return f"{instead} --may-lose{place}", ""
            return instead + place, "list status.canary.lost in spec.canary.mayLose"
        return command, ""

    def _values(self, path: str, arguments: str) -> dict[str, Any] | None:
        """Return the values that the checks need; None if the advice does not say which service it means."""
        try:
            words = shlex.split(arguments)
        except ValueError:
            return None
        options = dict(pairwise(words))
        first = next((word for word in words[:1] if not word.startswith("-") and ":" not in word), None)
        name, number = options.get("--name") or first or self.service, options.get("--service-id", "")
        if path.startswith("service ") and name is None:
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
