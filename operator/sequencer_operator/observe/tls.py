"""Reads the certificates of a cluster. The operator may not list Secrets, so it reads each one by its name."""

import asyncio
import base64
from collections.abc import Callable, Iterable

from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.security import TlsMode
from sequencer_operator.api.service import StateMachineServiceSpec
from sequencer_operator.certificates import KeyPair
from sequencer_operator.kube import KubeApi, KubeError
from sequencer_operator.plan.facts import Identity, Owner
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    DEPLOYMENT_LABEL,
    FOLLOWS_LABEL,
    ISSUER_ANNOTATION,
    PART_LABEL,
    SWITCHED_ANNOTATION,
    TLS_LABEL,
    TRUSTED_ANNOTATION,
    authority_name,
    source_name,
    tls_name,
)
from sequencer_operator.plan.permissions import MEMBERS, RULES_KEY, all_permissions, read_permissions
from sequencer_operator.plan.times import parse_time
from sequencer_operator.plan.tls_facts import TlsFacts, TlsSecret


async def observe_tls(
    api: KubeApi,
    owner: Owner,
    spec: SequencerClusterSpec,
    identity: Identity | None,
    credentials: JsonObject | None,
) -> TlsFacts | None:
    """Read the certificates, their sources, and who needs one; None if TLS is disabled."""
    if spec.tls.mode is TlsMode.DISABLED:
        return None
    foreign: set[str] = set()
    owners: dict[str, frozenset[str]] = {}

    async def read(names: Iterable[str], name_of: Callable[[str, str], str]) -> dict[str, JsonObject]:
        found = await asyncio.gather(
            *(api.read("Secret", owner.namespace, name_of(owner.name, name)) for name in names)
        )
        return {name: one for name, one in zip(names, found, strict=True) if one is not None}

    def is_own(secret: JsonObject) -> bool:
        labels = secret["metadata"].get("labels") or {}
        if (labels.get(CLUSTER_LABEL), labels.get(PART_LABEL)) != (owner.name, "tls"):
            foreign.add(secret["metadata"]["name"])
            return False
        references = secret["metadata"].get("ownerReferences") or []
        owners[secret["metadata"]["name"]] = frozenset(one["uid"] for one in references)
        return True

    services = {
        one["metadata"]["name"]: StateMachineServiceSpec.model_validate(one["spec"])
        for one in await api.list("StateMachineService", owner.namespace)
        if one["spec"].get("clusterRef") == owner.name
    }
    permissions, has_authority = all_permissions(spec, services), spec.tls.mode is TlsMode.OPERATOR
    secrets = {
        name: tls_secret(one) for name, one in (await read(permissions, tls_name)).items() if is_own(one)
    }
    known = read_permissions(secrets[MEMBERS].rules if MEMBERS in secrets else "")
    if dropped := known.keys() - permissions:
        # The manifests that move an HTTP gateway out of its Deployment drop the identity with which that still serves.
        serving = await api.list("Pod", owner.namespace, labels=f"{PART_LABEL}=http")
        kept = sorted(dropped & {one["metadata"]["labels"].get(DEPLOYMENT_LABEL) for one in serving})
        permissions |= {name: known[name] for name in kept}
        secrets |= {
            name: tls_secret(one) for name, one in (await read(kept, tls_name)).items() if is_own(one)
        }
    former = await read(known.keys() - permissions, tls_name)
    authority = (
        await api.read("Secret", owner.namespace, authority_name(owner.name)) if has_authority else None
    )
    has_been_plain = identity is not None and identity.tls in ("Plain", "Upgraded")
    pods = (
        await api.list("Pod", owner.namespace, labels=f"{FOLLOWS_LABEL}={owner.name},{PART_LABEL}=replica")
        if has_been_plain
        else []
    )
    return TlsFacts(
        owner_uid="" if credentials is None else credentials["metadata"]["uid"],
        permissions=permissions,
        secrets=secrets,
        unused={one["metadata"]["name"]: one["metadata"]["uid"] for one in former.values() if is_own(one)},
        authority=tls_secret(authority).pair if authority is not None and is_own(authority) else None,
        sources={}
        if has_authority
        else {name: tls_secret(one).pair for name, one in (await read(permissions, source_name)).items()},
        requests=await _requests(api, owner) if spec.tls.issuer_ref else {},
        has_plain_pods=any(TLS_LABEL not in one["metadata"]["labels"] for one in pods),
        foreign=frozenset(foreign),
        owners=owners,
    )


def tls_secret(secret: JsonObject) -> TlsSecret:
    """Convert a Secret with a certificate into facts."""
    data, notes = secret.get("data") or {}, secret["metadata"].get("annotations") or {}
    chain, key, trusted, rules, cluster, addresses = (
        base64.b64decode(data.get(name, "")).decode("utf-8-sig", "replace")
        for name in ("tls.crt", "tls.key", "ca.crt", RULES_KEY, "cluster", "addresses")
    )
    trusted_at, switched_at = (
        parse_time(notes[name]) if name in notes else None
        for name in (TRUSTED_ANNOTATION, SWITCHED_ANNOTATION)
    )
    return TlsSecret(
        pair=KeyPair(chain, key, trusted),
        rules=rules,
        cluster=cluster,
        addresses=addresses,
        issuer=notes.get(ISSUER_ANNOTATION, ""),
        trusted_at=trusted_at,
        switched_at=switched_at,
    )


async def _requests(api: KubeApi, owner: Owner) -> dict[str, JsonObject]:
    try:
        found = await api.list("Certificate", owner.namespace, labels=f"{CLUSTER_LABEL}={owner.name}")
    except KubeError as error:
        if error.status != 404:
            raise
        # Without cert-manager, the status must still be written: it names the missing Secrets.
        return {}
    return {one["metadata"]["name"]: one for one in found}
