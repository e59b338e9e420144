"""Encrypts objects before they leave the process.

```text
 0 magic "SQSEALED" | 8 id of the key, 8 bytes | 16 random bytes, 8 | 24 parts, each with 16 bytes more than its data
```
Each part but the last has `PART_BYTES` of data. Its nonce is the random bytes and its number, with the highest bit set
for the last part. The header and the name of the object are authenticated with each part. So parts cannot be exchanged,
left out or moved to another object. An object that was stored before encryption was turned on has no header, and stays
readable.
"""

import hashlib
import os
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Iterable, Iterator
from typing import Final, Self

from sequencer import _native
from sequencer._problems import Problem, Step
from sequencer.errors import ConfigError

PART_BYTES: Final = 8 << 20
HEADER_BYTES: Final = 24
EXTRA_BYTES: Final = 16
"""Bytes that encryption adds to each part."""
VARIABLE: Final = "SEQUENCER_STORE_KEY"
PLAIN: Final = "plain"
"""Stands for the id of a key where there is no encryption."""
_MAGIC: Final = b"SQSEALED"
_KEY_BYTES: Final = 32
_LAST: Final = 1 << 31


def new_key() -> str:
    """Return a new random key, as text."""
    return b64encode(os.urandom(_KEY_BYTES)).decode()


class MissingKeyError(ConfigError):
    """An object is encrypted with a key that this process does not have."""

    def __init__(self, name: str, key_id: str) -> None:
        text = f"{name} is encrypted with the key {key_id}, which {VARIABLE} does not contain."
        super().__init__(text, path=VARIABLE)
        self.key_id = key_id


class Sealing:
    """Keys for the objects of one store.

    Args:
        keys: The first one encrypts; all of them decrypt. Without any, objects are stored as they are.
        encrypts: If false, the keys only decrypt.
    """

    def __init__(self, keys: Iterable[bytes] = (), *, encrypts: bool = True) -> None:
        self._keys = {hashlib.sha256(key).digest()[:8]: key for key in keys}
        self._encrypts = encrypts

    @classmethod
    def from_environment(cls) -> Self:
        """Read the keys from SEQUENCER_STORE_KEY, separated by spaces.

        Raises:
            ConfigError: One of them is not a key.
        """
        keys = []
        for text in os.environ.get(VARIABLE, "").split():
            try:
                key = b64decode(text, validate=True)
            except Base64Error:
                key = b""
            if len(key) != _KEY_BYTES:
                step = Step("{command} creates one.", "backup new-key")
                problem = Problem(
                    "wrong_store_key", f"{VARIABLE} contains a word that is no key.", {}, (step,)
                )
                raise problem.error(ConfigError, path=VARIABLE)
            keys.append(key)
        return cls(keys)

    @property
    def is_on(self) -> bool:
        """Whether new objects are encrypted."""
        return self._encrypts and bool(self._keys)

    @property
    def ids(self) -> tuple[str, ...]:
        """Ids of the keys, in their order. An id is the start of the key's SHA-256 hash, and no secret."""
        return tuple(key_id.hex() for key_id in self._keys)

    @property
    def writing_id(self) -> str:
        """Id of the key for new objects, or `PLAIN`."""
        return self.ids[0] if self.is_on else PLAIN

    def only_decrypting(self) -> Self:
        """Return the same keys for a writer of plain text."""
        return type(self)(self._keys.values(), encrypts=False)

    def seal(self, name: str, data: Iterable[bytes]) -> Iterator[bytes]:
        """Yield the encrypted object: the header, then its parts.

        Args:
            name: Name of the object.
            data: Its content in parts of `PART_BYTES`; only the last one may be smaller.
        """
        key_id, key = next(iter(self._keys.items()))
        header = _MAGIC + key_id + os.urandom(8)
        yield header
        parts = iter(data)
        part, number = next(parts, b""), 0
        while True:
            following = next(parts, None)
            nonce = _nonce(header, number, is_last=following is None)
            yield _native.seal(key, nonce, part, header + name.encode())
            if following is None:
                return
            part, number = following, number + 1

    def opened(self, name: str, header: bytes) -> OpenedObject | None:
        """Return the key for an object; None if it is not encrypted.

        Args:
            header: Its first `HEADER_BYTES`, or the whole object if it is smaller.

        Raises:
            ConfigError: Its key is missing.
        """
        if key_id_in(header) == PLAIN:
            return None
        key = self._keys.get(header[8:16])
        if key is None:
            raise MissingKeyError(name, header[8:16].hex())
        return OpenedObject(name, header[:HEADER_BYTES], key)


class OpenedObject:
    """An encrypted object whose key is known."""

    def __init__(self, name: str, header: bytes, key: bytes) -> None:
        self._bound = header + name.encode()
        self._header = header
        self._key = key

    def part(self, number: int, data: bytes, *, is_last: bool) -> bytes:
        """Decrypt one part.

        Raises:
            CorruptionError: It was changed, or is another part.
        """
        return _native.unseal(self._key, _nonce(self._header, number, is_last=is_last), data, self._bound)


def key_id_in(header: bytes) -> str:
    """Return the id of the key that the start of an object names, or `PLAIN`."""
    return header[8:16].hex() if len(header) >= HEADER_BYTES and header.startswith(_MAGIC) else PLAIN


def sealed_bytes(size: int) -> int:
    """Return the size of an encrypted object."""
    return HEADER_BYTES + size + EXTRA_BYTES * max(1, -(-size // PART_BYTES))


def _nonce(header: bytes, number: int, *, is_last: bool) -> bytes:
    return header[16:] + (number | (_LAST if is_last else 0)).to_bytes(4, "little")
