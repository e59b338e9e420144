"""`sequencer reader offsets` and `move`: the commands for Kafka sources."""

from typing import Annotated

import typer

from sequencer._records._reader_records import Way
from sequencer.admin._reader import REACTION_WAIT_S
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import Output, OutputOption, RefusableOption, make_table, print_json, print_table
from sequencer.cli.reader.orders import WaitOption, _print, _reader
from sequencer.cli.reader.status import NameArgument


def offsets(name: NameArgument, options: ConnectionOptions, output: OutputOption = Output.TEXT) -> None:
    """Print the next offset of each partition of a Kafka source, as of its newest report.

    The offsets are exact while the source is in the state `stopped`, as before a move.

    Example: sequencer reader offsets deposits
    """
    # The connectors load slowly.
    from sequencer.connectors.kafka._orders import read_summary

    topics = sorted(
        read_summary(options.admin().reader(name, command_options=options.flags())).offsets.items()
    )
    if output is Output.JSON:
        print_json({"offsets": {topic: found.next for topic, found in topics}})
    else:
        rows = [(topic, *place) for topic, found in topics for place in enumerate(found.next)]
        print_table(make_table(("topic", "partition", "offset"), rows, right=("partition", "offset")))


def move(
    name: NameArgument,
    topic: Annotated[str, typer.Argument(metavar="TOPIC", help="The topic at which the source has stopped.")],
    options: ConnectionOptions,
    way: Annotated[
        Way,
        typer.Option(
            "--offsets", help="`kept`: those of the old topic. `given`: the source's `first_offsets`."
        ),
    ],
    reuse: Annotated[
        bool,
        typer.Option("--reuse", help="Accept `first_offsets` that equal those of an earlier start or move."),
    ] = False,
    wait: WaitOption = REACTION_WAIT_S,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Let a Kafka source continue in the copy of a topic on another Kafka cluster.

    First start the source with the new `brokers`. It stops at each topic, and names the possible moves.

    Example: sequencer reader move deposits payments --offsets kept
    """
    from sequencer.connectors.kafka import _orders

    reaction = _orders.move(_reader(name, options), topic, way, wait_s=wait, reuse=reuse)
    _print(reaction, f"continues topic {topic} at the {way} offsets.", options, wait, output)
