"""The options that `sequencer backup restore` and `sequencer node --restore` share."""

from typing import Annotated

import typer

ReplaceOption = Annotated[
    bool,
    typer.Option(
        "--replace",
        help="Replace the old cluster: close it, and wait until the stores have the end of its log. Without this "
        "option, the restored cluster is a copy, whose gateways stay inactive until `sequencer backup activate`.",
        envvar="SEQUENCER_REPLACE",
    ),
]
AssumeDeadOption = Annotated[
    bool,
    typer.Option(
        "--assume-dead",
        help="With --replace: go on if the old cluster has not closed after --wait, but after at least 10 s. If it "
        "comes back, it is fenced. Make sure that it is down: a site that keeps running while it is cut off from its "
        "stores cannot be fenced, and what it acknowledges is lost.",
        envvar="SEQUENCER_ASSUME_DEAD",
    ),
]
WaitOption = Annotated[
    float,
    typer.Option(
        "--wait", metavar="SECONDS", help="With --replace: longest wait for the old cluster to close.", min=0
    ),
]
DrillOption = Annotated[
    bool,
    typer.Option(
        "--drill",
        help="Restore for practice or analysis. The cluster reserves no positions, and can never be activated.",
        envvar="SEQUENCER_DRILL",
    ),
]
SkipStoreOption = Annotated[
    list[str] | None,
    typer.Option(
        "--skip-store",
        metavar="URL",
        help="Do without this store of the cluster, although it may have more log or other restores; may be repeated.",
        envvar="SEQUENCER_SKIP_STORE",
    ),
]
