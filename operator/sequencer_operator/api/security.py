"""Fields of a `SequencerCluster` for TLS, identities and permissions; see docs/reference/security.md."""

from enum import StrEnum
from typing import Annotated, Literal

from pydantic import ConfigDict, Field

from sequencer_operator.api.common import NAME, Model, rule, rules

SchemaIds = Annotated[list[Annotated[int, Field(ge=0, le=65535)]], Field(max_length=256)]
_Names = Annotated[
    list[Annotated[str, Field(pattern=r"^(\*|[A-Za-z0-9._-]+)$", max_length=64)]], Field(max_length=64)
]
TlsState = Literal["Starting", "Plain", "Upgraded", "Encrypted"]


class TlsMode(StrEnum):
    """Source of the certificates."""

    OPERATOR = "Operator"
    """A CA that the operator creates for this cluster."""
    CERT_MANAGER = "CertManager"
    """An issuer of cert-manager."""
    SECRET = "Secret"  # noqa: S105  # a kind of object
    """Your own Secrets, `CLUSTER-source-IDENTITY`."""
    DISABLED = "Disabled"
    """No TLS and no permissions. Programs prove a shared secret."""


class IssuerRef(Model):
    """Issuer of cert-manager."""

    name: Annotated[str, Field(min_length=1, max_length=253)]
    """Name of the issuer."""
    kind: Annotated[str, Field(min_length=1, max_length=63)] = "Issuer"
    """Its kind, such as `ClusterIssuer`."""
    group: Annotated[str, Field(min_length=1, max_length=253)] = "cert-manager.io"
    """Its API group."""


class Tls(Model):
    """Encryption and certificates."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "(self.mode == 'CertManager') == has(self.issuerRef)",
                "tls.issuerRef and tls.mode CertManager require each other",
            ),
            rule(
                "self.caDays >= 3 * self.certificateDays",
                "tls.caDays must be at least 3 times tls.certificateDays",
            ),
            rule(
                "self.caOverlapSeconds <= 8640 * self.certificateDays",
                "tls.caOverlapSeconds must be at most a tenth of the lifetime in tls.certificateDays",
            ),
        )
    )

    mode: TlsMode = TlsMode.OPERATOR
    """Source of the certificates. An encrypted cluster can change it, but not to `Disabled`."""
    issuer_ref: IssuerRef | None = None
    """With mode `CertManager`: the issuer. It must write `ca.crt`."""
    plain_programs: bool | None = None
    """Whether programs may still connect without TLS, with the shared secrets. By default only if the cluster has run
    without TLS before."""
    certificate_days: Annotated[int, Field(ge=1, le=1200)] = 90
    """Lifetime of certificates. They are renewed after two thirds of it."""
    ca_days: Annotated[int, Field(ge=3, le=7300)] = 3650
    """Lifetime of the operator's CA. It is replaced after two thirds of it."""
    ca_overlap_seconds: Annotated[int, Field(ge=300, le=10_368_000)] = 7200
    """Time in which every program gets a changed Secret. A new CA is trusted for this long before it is used, and the
    old one for this long afterwards."""


class ProgramIdentity(Model):
    """Identity of your own programs. It has only the permissions that it lists."""

    name: Annotated[
        str,
        Field(
            pattern=NAME,
            max_length=40,
            json_schema_extra=rules(
                rule(
                    "!(self in ['members', 'operator', 'monitor', 'metrics', 'backup'])"
                    " && !self.startsWith('service-')",
                    "the identities members, operator, monitor, metrics, backup and service-* belong to the operator",
                )
            ),
        ),
    ]
    """Its certificate is in the Secret `CLUSTER-tls-NAME`."""
    publish: SchemaIds = []
    """Ids of the schemas that it may publish; 0 stands for messages without a schema."""
    publish_all: bool = False
    """Whether it may publish every schema of clients."""
    read: _Names = []
    """Services whose outputs it may read; `*` for the whole log."""
    ask: _Names = []
    """Services that it may query; `*` for all."""
    groups: _Names = []
    """Groups of gateways that it may join; `*` for all."""
    sessions: Annotated[str, Field(pattern=r"^[ -~]*$", max_length=64)] | None = None
    """Prefix of the names of its sessions; by default `NAME/`."""
    monitor: bool = False
    """Whether it may read status and metrics of members."""
    administer: bool = False
    """Whether it may do everything."""


class TlsStatus(Model):
    """Observed state of encryption."""

    state: TlsState
    """`Starting`: the members have not answered yet. `Plain`: members accept each other without TLS. `Upgraded`:
    they did so earlier. `Encrypted`: they never did."""
    expires_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Earliest expiry of a certificate."""
    identities: dict[str, str] = {}
    """Identities that the members know, each with a hash of its permissions."""
