"""Fields of a `SequencerCluster` for programs outside Kubernetes; see docs/guides/kubernetes-programs.md."""

from typing import Annotated, Literal

from pydantic import ConfigDict, Field

from sequencer_operator.api.common import Model, rule, rules

SourceRanges = Annotated[
    list[Annotated[str, Field(pattern=r"^[0-9a-fA-F.:]+/[0-9]{1,3}$", max_length=50)]], Field(max_length=64)
]

NEEDS_TLS = rule(
    "!has(self.network) || !has(self.network.external) || !has(self.tls)"
    " || (self.tls.mode != 'Disabled' && !(has(self.tls.plainPrograms) && self.tls.plainPrograms))",
    "network.external admits only programs with a certificate, so it excludes tls.mode Disabled and tls.plainPrograms",
)


class External(Model):
    """Kubernetes service `NAME-external`. It exposes the log, but not the admin endpoints, and only with TLS."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "self.type == 'LoadBalancer' || !has(self.sourceRanges) || size(self.sourceRanges) == 0",
                "network.external.sourceRanges requires type LoadBalancer",
            )
        )
    )

    type: Literal["LoadBalancer", "NodePort"] = "LoadBalancer"
    """Type of the Kubernetes service. A load balancer must pass TCP through, without ending TLS."""
    port: Annotated[int, Field(ge=1, le=65535)] = 20000
    """Port of the load balancer."""
    node_port: Annotated[int, Field(ge=30000, le=32767)] | None = None
    """Port on each Kubernetes node; empty selects a free one."""
    source_ranges: SourceRanges = []
    """Networks that the load balancer admits, such as `203.0.113.0/24`; empty for all."""
    annotations: Annotated[dict[str, str], Field(max_length=32)] = {}
    """Annotations of the Kubernetes service, such as the one that makes a load balancer internal."""
