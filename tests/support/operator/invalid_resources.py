"""Invalid resources from tests/data/kubernetes/, for tests with a real or simulated API server."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

_FILE = Path(__file__).parents[2] / "data" / "kubernetes" / "invalid_resources.yaml"
_SMALLEST: dict[str, dict[str, Any]] = {
    "SequencerCluster": {"image": "localhost/sequencer-node:dev"},
    "StateMachineService": {
        "clusterRef": "main",
        "image": "localhost/sequencer-exchange:dev",
        "entrypoints": ["exchange.risk:Risk"],
    },
}


@dataclass(frozen=True)
class Case:
    """One resource that the API server must refuse.

    Attributes:
        what: Description of the error in the resource.
        first: A valid manifest that exists before; None if the refused manifest creates the resource.
        refused: The manifest that is refused.
        says: Part of the error message.
    """

    what: str
    first: dict[str, Any] | None
    refused: dict[str, Any]
    says: str


def cases() -> list[Case]:
    """Read all cases from the file."""
    return [
        _case(number, row) for number, row in enumerate(yaml.safe_load(_FILE.read_text(encoding="utf-8")))
    ]


def _case(number: int, row: dict[str, Any]) -> Case:
    name = row.get("name", f"invalid-{number}")
    spec = {
        key: value for key, value in {**_SMALLEST[row["kind"]], **row["spec"]}.items() if value is not None
    }
    manifest = {
        "apiVersion": "sequencer.dev/v1alpha1",
        "kind": row["kind"],
        "metadata": {"name": name},
        "spec": spec,
    }
    if "then" not in row:
        return Case(row["what"], None, manifest, row["says"])
    return Case(row["what"], manifest, {**manifest, "spec": {**spec, **row["then"]}}, row["says"])
