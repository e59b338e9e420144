"""`sequencer manifests`: prints the Kubernetes resources of a project."""

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Annotated

import typer

from sequencer.cli.output import print_note


def manifests(
    *,
    image: Annotated[
        str,
        typer.Option("--image", metavar="IMAGE", help="Image of the project, with the tag of this build."),
    ],
    cluster: Annotated[
        str | None,
        typer.Option(
            "--cluster",
            metavar="NAME",
            help="Name of the SequencerCluster of the services.",
            show_default="main; with --dev, dev",
        ),
    ] = None,
    is_dev: Annotated[
        bool,
        typer.Option(
            "--dev",
            help="For a developer's Kubernetes: one pod of each kind, no backup, short canaries, and HTTP gateways "
            "that trust `sequencer token`.",
        ),
    ] = False,
    with_cluster: Annotated[
        bool,
        typer.Option(
            "--with-cluster",
            help="Include the SequencerCluster. A table `tool.sequencer.cluster` is its spec, and includes it too.",
        ),
    ] = False,
    secrets: Annotated[
        list[str] | None,
        typer.Option(
            "--secret",
            metavar="NAME",
            help="Secret whose keys become environment variables of all services; may be repeated.",
        ),
    ] = None,
) -> None:
    """Print the Kubernetes resources of the project in the current directory, as YAML.

    Each service, gateway and reader that pyproject.toml lists becomes one resource. The command imports their classes,
    and adds the kind, the names that start together, the schemas that clients send, and the port of a gateway.

    Example: sequencer manifests --image registry.example.com/ledger:1 > kubernetes.yaml
    """
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.local.manifests import project_manifests

    # With a name of its own, it cannot take the backup and the members from a real cluster.
    cluster = ("dev" if is_dev else "main") if cluster is None else cluster
    with _printing_to_stderr():
        found = project_manifests(
            image, cluster=cluster, with_cluster=with_cluster, secrets=secrets or (), is_dev=is_dev
        )
    for note in found.notes:
        print_note(note)
    typer.echo(found.text.encode(), nl=False)


@contextlib.contextmanager
def _printing_to_stderr() -> Iterator[None]:
    """Keep out of the YAML what the project's modules print at their import, also through C or a child process."""
    # Other commands do not need it.
    import ctypes

    kept = os.dup(1)
    os.dup2(2, 1)
    try:
        with contextlib.redirect_stdout(sys.stderr):
            yield
    finally:
        ctypes.CDLL(None).fflush(None)
        os.dup2(kept, 1)
        os.close(kept)
