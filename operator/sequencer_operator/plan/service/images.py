"""How the log names the image of a version. The log keeps this text for the operator, and does not interpret it.

So a rollback, a resource that is applied again, and a restored cluster need no record in Kubernetes.
"""

from collections.abc import Iterable
from typing import Final

from pydantic import Field, ValidationError

from sequencer_operator.api.common import JsonObject, Model
from sequencer_operator.api.service import StateMachineServiceSpec
from sequencer_operator.plan.facts import PodFacts

TEXT_BYTES_MAX: Final = 1024
"""Longest text that the log admits."""


class LoggedImage(Model):
    """Image of a version, with the fields of the spec that must fit its code."""

    image: str
    entrypoints: list[str]
    client_schemas: list[int] = Field(default_factory=list)
    digest: str = ""
    """Digest of the image that the pods have run; empty if it is unknown."""
    is_pullable: bool = False
    """Whether the registry knows that digest. It does not for an image that was copied onto the Kubernetes nodes."""
    request: str = ""
    """In a switch: identity of the request for a rollback."""

    @property
    def pinned(self) -> str:
        """Reference that selects this image even if its tag has moved; empty if there is none, or `image` is one."""
        return f"{self.image}@{self.digest}" if self.is_pullable and "@" not in self.image else ""

    def is_of(self, spec: StateMachineServiceSpec) -> bool:
        """Return whether a spec names this image and these entrypoints."""
        return (self.image, self.entrypoints) == (spec.image, spec.entrypoints)

    def fields(self) -> JsonObject:
        """Return the fields of a spec that select this code."""
        return self.model_dump(include={"image", "entrypoints", "client_schemas"})

    def write(self) -> str:
        """Return the text for the log; empty if it would be too long.

        The client schemas go first: they are registered already, so replicas work without them.
        """
        for left_out in (set(), {"client_schemas"}):
            text = self.model_dump_json(by_alias=True, exclude_defaults=True, exclude=left_out)
            if len(text.encode()) <= TEXT_BYTES_MAX:
                return text
        return ""


def read_image(text: str) -> LoggedImage | None:
    """Read a text of the log; None if it is empty, or if another program has written it."""
    try:
        return LoggedImage.model_validate_json(text)
    except ValidationError:
        return None


def image_ids(pods: Iterable[PodFacts]) -> dict[str, str]:
    """Return the digests of the images that pods run, each with the repository that the kubelet names, if any."""
    parts = (pod.image_id.rpartition("@") for pod in pods if pod.image_id)
    return {digest: repository for repository, _, digest in parts}


def running_image(spec: StateMachineServiceSpec, pods: Iterable[PodFacts]) -> LoggedImage:
    """Return the image of a spec. It has a digest if all of these pods that have started run the same one."""
    found = LoggedImage(image=spec.image, entrypoints=spec.entrypoints, client_schemas=spec.client_schemas)
    ids = image_ids(pods)
    if len(ids) != 1:
        return found
    ((digest, repository),) = ids.items()
    path, _, name = spec.image.partition("@")[0].rpartition("/")
    wanted = f"{path}/{name.partition(':')[0]}".lstrip("/")
    # The kubelet adds the default registry.
    is_pullable = f"/{repository}".endswith(f"/{wanted}")
    return found.model_copy(update={"digest": digest, "is_pullable": is_pullable})
