"""An issuer of tokens for clusters of developers, which have no identity provider.

Its key lies in the user's own settings, so it enters no image and no repository. `sequencer manifests --dev` gives the
public half to the pods, in a variable.

Invariant: a gateway whose table names an issuer admits no token of this one, and does not start with that variable.
"""

import contextlib
import os
import tempfile
import time
from pathlib import Path
from typing import Final

import jwt
import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from jwt.algorithms import OKPAlgorithm

from sequencer.admin._profiles import settings_directory
from sequencer.errors import ConfigError
from sequencer.http_gateway.settings import DEV_ISSUER

LIFETIME_S: Final = 12 * 3600


def dev_token(caller: str, roles: list[str]) -> str:
    """Return a signed token."""
    claims = {"iss": DEV_ISSUER, "aud": DEV_ISSUER, "sub": caller, "roles": roles}
    return jwt.encode(claims | {"exp": int(time.time()) + LIFETIME_S}, _key(), "EdDSA")


def dev_keys() -> str:
    """Return the public key, as a JSON Web Key Set."""
    return msgspec.json.encode({"keys": [OKPAlgorithm.to_jwk(_key().public_key(), as_dict=True)]}).decode()


def _key() -> Ed25519PrivateKey:
    """Read the key, or create it. Of two commands that do so at once, both use the one that was first."""
    path = settings_directory() / "dev-issuer.key"
    if not path.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=path.parent) as new, contextlib.suppress(FileExistsError):
            Path(new.name).write_bytes(Ed25519PrivateKey.generate().private_bytes_raw())
            os.link(new.name, path)
    try:
        return Ed25519PrivateKey.from_private_bytes(path.read_bytes())
    except ValueError:
        text = f"{path} is no key. Delete it, and apply the output of `sequencer manifests --dev` again."
        raise ConfigError(text, path=str(path)) from None
