"""Options and arguments that the commands of the plugin share."""

from typing import Annotated

import typer

NamespaceOption = Annotated[
    str | None, typer.Option("--namespace", "-n", help="Namespace; default: that of the current context.")
]
ContextOption = Annotated[
    str | None, typer.Option("--context", help="Context of the kubeconfig; default: the current one.")
]
WaitOption = Annotated[
    float, typer.Option("--wait", help="Seconds to wait for the operator; 0 only makes the request.", min=0)
]
ClusterArgument = Annotated[
    str | None,
    typer.Argument(metavar="NAME", help="Name of the cluster.", show_default="the only one"),
]
