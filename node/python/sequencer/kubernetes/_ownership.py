"""Refuses direct changes of a cluster that would work against its operator, and names the command to use instead.

The operator decides about members, the backup, and the versions and replicas of services that have a resource. It would
undo a direct change of these, or act on a state that it does not expect. Each check raises `FailedError`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NoReturn

from sequencer._problems import Problem, Step
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl, kubectl_step
from sequencer.kubernetes._resources import Cluster, Service
from sequencer.types import service_id


@dataclass(frozen=True)
class Ownership:
    """What the operator manages in one cluster."""

    kubectl: Kubectl
    cluster: Cluster
    services: Sequence[Service]

    # The cluster

    def refuse_lease(self) -> NoReturn:
        """Refuse to take the operator's lease."""
        text = f"The operator holds the lease of cluster {self.cluster.name}, and would take it back."
        raise self._refusal(text, Step("Repeat the command without --take-lease."))

    def refuse_member_change(self) -> NoReturn:
        """Refuse to add, promote or remove a member."""
        name = self.cluster.name
        raise self._refusal(
            f"The operator manages the members of cluster {name}.",
            kubectl_step(
                self.kubectl,
                "Change their number with {command},",
                f"kubectl scale seq/{name} --replicas NUMBER",
            ),
            kubectl_step(
                self.kubectl,
                "or replace a lost one with {command}.",
                f"kubectl sequencer replace {name} MEMBER",
            ),
        )

    def refuse_secondary(self) -> NoReturn:
        """Refuse to judge a secondary site, or to let it take over."""
        name = self.cluster.name
        raise self._refusal(
            "The operator judges a secondary site, and lets it take over when spec.bootstrap.restore changes.",
            kubectl_step(
                self.kubectl,
                "{command} shows its conditions, with that step.",
                f"kubectl describe seq {name}",
            ),
        )

    def check_transfer(self, to: int | None) -> None:
        """Check that the leadership goes to a healthy member that the operator is not about to stop."""
        cluster, operation = self.cluster, self.cluster.status.operation
        if to is not None and not (member := cluster.member(to)).healthy:
            raise FailedError(f"Member {to} cannot lead now: {member.reason or 'it is not healthy'}.")
        if len(cluster.status.members) < 2:
            raise FailedError(f"Cluster {cluster.name} has no other member that could lead.")
        if operation is not None and operation.member is not None and to in (None, operation.member):
            raise FailedError(
                f"The operator is changing member {operation.member} of cluster {cluster.name}, so that one must not "
                "become the leader. Name another member, or wait until the operation has ended."
            )

    def check_finalization(self) -> None:
        """Check that the operator will not need the previous release any more."""
        if self.cluster.status.operation is not None:
            raise self._refusal(
                f"The members of cluster {self.cluster.name} are being changed, and may have to return to their "
                "previous image.",
                kubectl_step(
                    self.kubectl,
                    "Wait until {command} shows no operation.",
                    f"kubectl sequencer status {self.cluster.name}",
                ),
            )
        if self.cluster.status.observed_generation < self.cluster.metadata.generation:
            raise self._refusal(
                f"The operator has not seen the last change of cluster {self.cluster.name}, which may ask for the "
                "previous image.",
                kubectl_step(
                    self.kubectl,
                    "Wait until {command} no longer calls the status old.",
                    f"kubectl sequencer status {self.cluster.name}",
                ),
            )

    def check_archive_change(self) -> None:
        """Check that the operator runs no archiver, whose hold on the log a command would move or release."""
        name = self.cluster.name
        if self.cluster.spec.backup is not None:
            raise self._refusal(
                f"Pod {name}-backup-0 archives the log of cluster {name}.",
                kubectl_step(
                    self.kubectl,
                    "Change or remove spec.backup first, with {command}.",
                    f"kubectl edit seq {name}",
                ),
            )

    # Services. Each method takes the result of `service`, and allows everything for a service without a resource.

    def service(self, name: str | None, number: int | None = None) -> Service | None:
        """Return the resource of a service, which its id selects if that is given; None if it has none."""

        def id_of(one: Service) -> int:
            given = _option(one, "--service-id") or _option(one, "--service")
            return int(given) if given.isdecimal() else service_id(_option(one, "--name") or one.name)

        machines = [one for one in self.services if one.spec.kind == "Machine"]
        wanted = number or service_id(name or "")
        return next(
            (one for one in machines if id_of(one) == wanted or (not number and one.name == name)), None
        )

    def gateway(self, group: str) -> Service | None:
        """Return the resource of a group of gateways; None if it has none."""
        gateways = (one for one in self.services if one.spec.kind == "Gateway")
        return next((one for one in gateways if (_option(one, "--group") or one.name) == group), None)

    def reader(self, name: str) -> Service | None:
        """Return the resource of a reader; None if it has none."""
        readers = (one for one in self.services if one.spec.kind == "Reader")
        return next((one for one in readers if (_option(one, "--name") or one.name) == name), None)

    def check_reader_deletion(self, reader: Service | None) -> None:
        """Check that no pod would create a deleted reader again, with a new cursor."""
        if reader is not None:
            raise self._refusal(
                f"The operator runs the reader {reader.name}.",
                kubectl_step(
                    self.kubectl, "Delete its resource, with {command}.", f"kubectl delete sms {reader.name}"
                ),
            )

    def check_replica(self, service: Service | None) -> None:
        """Check that a replica or gateway on this host would not take the place of one in a pod."""
        if service is not None:
            raise self._refusal(
                f"The operator runs the replicas of {service.name}.",
                kubectl_step(
                    self.kubectl,
                    "Add one with {command},",
                    f"kubectl scale sms/{service.name} --replicas NUMBER",
                ),
                kubectl_step(
                    self.kubectl, "or deploy other code with {command}.", f"kubectl edit sms {service.name}"
                ),
            )

    def check_switch(self, service: Service | None, instead: str) -> None:
        """Check that a switch of versions is not one that the operator makes, on the plugin's command `instead`."""
        if service is not None:
            raise self._refusal(
                f"The operator switches the versions of {service.name}.",
                kubectl_step(self.kubectl, "Use {command}.", f"kubectl sequencer {instead} {service.name}"),
            )

    def check_version(self, service: Service | None, version: int | None) -> None:
        """Check that the version answers, or that the resource names it. The operator would withdraw any other."""
        if service is None or version in (None, service.spec.version):
            return
        if service.status.active is None or version != service.status.active.version:
            raise self._refusal(
                f"The resource of {service.name} asks for version {service.spec.version}, not {version}.",
                kubectl_step(
                    self.kubectl,
                    "Set spec.version and spec.image first, with {command}.",
                    f"kubectl edit sms {service.name}",
                ),
            )

    def check_rewind(self, service: Service | None) -> None:
        """Check that the older version has replicas: the resource names it, or its successor's promotion has failed."""
        if service is None or service.condition("Canary").reason == "PromotionFailed":
            return
        trial = service.status.canary
        if trial is None or not trial.is_rollback or trial.phase == "Withdrawn":
            raise self._refusal(
                f"No replicas of an older version of {service.name} run.",
                kubectl_step(
                    self.kubectl,
                    "Let the older code continue the present state with {command}. To discard that state, apply the "
                    "older manifest first.",
                    f"kubectl sequencer rollback {service.name}",
                ),
            )

    def check_abort(self, service: Service | None) -> None:
        """Check that a switch is pending. Otherwise an abort must also change the resource."""
        if service is not None and service.condition("Canary").reason != "Switching":
            self.check_switch(service, "abort")

    def check_deletion(self, service: Service | None) -> None:
        """Check that the operator runs no replica that would register the service again."""
        if service is not None:
            raise self._refusal(
                f"The operator runs the replicas of {service.name}, which need its log.",
                kubectl_step(
                    self.kubectl,
                    "Delete the resource with {command}, and then repeat this command.",
                    f"kubectl delete sms {service.name}",
                ),
            )

    def _refusal(self, text: str, *steps: Step) -> FailedError:
        return Problem("operator_manages", text, {"cluster": self.cluster.name}, steps).error(FailedError)


def _option(service: Service, flag: str) -> str:
    """Return the value of a flag in `spec.args`; empty if it is absent."""
    words = [word for argument in service.spec.args for word in argument.split("=", 1)]
    return dict(pairwise(words)).get(flag, "")
