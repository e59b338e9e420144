"""Object storage for backups: S3, Google Cloud Storage, Azure, or a directory of this host.

`ObjectStore` hides the differences between providers, and raises the errors of this package. `sequencer.backup` decides
what is stored, and under which names.
"""

from sequencer._system._store_provider import Provider, StoredObject
from sequencer.object_store._key_notes import LEASE_S, KeyState
from sequencer.object_store._location import Location
from sequencer.object_store._sealing import PLAIN, Sealing, new_key
from sequencer.object_store._store import ObjectStore

__all__ = [
    "LEASE_S",
    "PLAIN",
    "KeyState",
    "Location",
    "ObjectStore",
    "Provider",
    "Sealing",
    "StoredObject",
    "new_key",
]
