"""Options and arguments that the commands of the plugin share."""

from dataclasses import dataclass
from typing import Annotated

import typer

from sequencer.kubernetes import Kubectl

NamespaceOption = Annotated[
    str | None,
    typer.Option(
        "--namespace", "-n", metavar="NAME", help="Namespace; default: that of the current context."
    ),
]
ContextOption = Annotated[
    str | None,
    typer.Option("--context", metavar="NAME", help="Context of the kubeconfig; default: the current one."),
]
WaitOption = Annotated[
    float,
    typer.Option(
        "--wait", metavar="SECONDS", help="Seconds to wait for the operator; 0 only makes the request.", min=0
    ),
]
ClusterOption = Annotated[
    str | None,
    typer.Option(
        "--cluster", metavar="NAME|UUID", help="Name or UUID of the cluster.", show_default="the only one"
    ),
]
StoreOption = Annotated[
    list[str] | None,
    typer.Option(
        "--store",
        metavar="URL",
        help="Object store to use with your own credentials; may be repeated.",
        show_default="the stores of spec.backup",
    ),
]
ClusterArgument = Annotated[
    str | None,
    typer.Argument(metavar="NAME", help="Name of the cluster.", show_default="the only one"),
]


@dataclass(frozen=True)
class KubectlOptions:
    """Options that select a namespace of a Kubernetes cluster."""

    namespace: NamespaceOption = None
    context: ContextOption = None

    def kubectl(self) -> Kubectl:
        """Return `kubectl` in this namespace."""
        return Kubectl(self.namespace, self.context)
