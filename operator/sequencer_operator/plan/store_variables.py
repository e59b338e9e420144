"""Environment variables by which pods find object stores and their credentials."""

from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.common import JsonObject


def store_variables(backup: Backup) -> list[JsonObject]:
    """Return the variables that name the stores."""
    return [{"name": "SEQUENCER_STORE", "value": " ".join(backup.stores)}]


def store_credentials(backup: Backup | None, *, is_optional: bool = False) -> JsonObject:
    """Return the part of a container that takes the credentials from a Secret; empty if there are none."""
    if backup is None or backup.credentials_secret is None:
        return {}
    optional = {"optional": True} if is_optional else {}
    return {"envFrom": [{"secretRef": {"name": backup.credentials_secret, **optional}}]}
