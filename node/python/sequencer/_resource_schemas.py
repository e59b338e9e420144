"""The schemas of the Kubernetes resources. `make gen` writes resource_schemas.json from the operator's models."""

from functools import cache
from pathlib import Path
from typing import Any

import msgspec


@cache
def schemas() -> dict[str, Any]:
    """Return the schemas of both resources, by kind."""
    text = Path(__file__).with_name("resource_schemas.json").read_bytes()
    return msgspec.json.decode(text, type=dict[str, Any])
