"""`sequencer reader run`: runs one instance of a reader."""

import sys
from pathlib import Path
from typing import Annotated

import typer

from sequencer._project import (
    listed_entry,
)
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.last_words import logging_failure
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.secondary_option import SecondaryOption, wait_at_secondary
from sequencer.errors import ConfigError
from sequencer.node.logs import LogLevel, start_logging


@logging_failure()
def run(
    *,
    reader: Annotated[
        str,
        typer.Argument(
            metavar="MODULE:CLASS|NAME", help="Class derived from Reader, or a reader in ./pyproject.toml."
        ),
    ],
    name: Annotated[
        str | None,
        typer.Option(
            "--name",
            metavar="NAME",
            help="Name of the reader, under which the log keeps its cursor; required with a class.",
        ),
    ] = None,
    options: ConnectionOptions,
    instance: Annotated[
        str,
        typer.Option(
            "--instance",
            metavar="NAME",
            help="Name of this process among those of the reader; one is active.",
        ),
    ] = "a",
    config: Annotated[
        Path | None,
        typer.Option(
            "--config", metavar="PATH", help="TOML configuration of the class; may contain ${VARIABLE}."
        ),
    ] = None,
    config_json: Annotated[
        str | None, typer.Option("--config-json", metavar="JSON", help="The same as a JSON object.")
    ] = None,
    state: Annotated[
        Path | None,
        typer.Option(
            "--state",
            metavar="DIRECTORY",
            help="Directory for files of the reader, such as an SQLite database; all its instances share it.",
            show_default="below --dir or .sequencer",
        ),
    ] = None,
    takeover_after: Annotated[
        float,
        typer.Option(
            "--takeover-after",
            metavar="SECONDS",
            help="Time after its last sign of life until another instance takes over; at least 4 election timeouts, "
            "to which the default rises.",
            min=0.1,
        ),
    ] = 3.0,
    read_at: Annotated[
        str,
        typer.Option(
            "--read-at", metavar="near|any|leader|near:HOST|ADDRESS", help="Node to read the log from."
        ),
    ] = "near",
    metrics: Annotated[
        str | None, typer.Option("--metrics", metavar="HOST:PORT", help="Address for metrics and probes.")
    ] = None,
    secondary_of: SecondaryOption = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run one instance of a reader until SIGTERM or SIGINT. It then stores its cursor and hands over its role.

    Example: sequencer reader run receipts:Receipts --name receipts --instance a
    """
    if config is not None and config_json is not None:
        raise ConfigError("Give either --config or --config-json.", path="config")
    listed = None
    if (entry := listed_entry(reader, "reader")) is not None:
        reader, name, listed = entry.entrypoint, name or entry.name, entry.config_source
    if name is None:
        raise typer.BadParameter("--name is required with a class.")
    source = config or (listed if config_json is None else config_json)
    if secondary_of is not None:
        from sequencer.reading.process import load_reader

        # Missing code or a wrong configuration must show before a switchover.
        load_reader(reader, source)
        start_logging({"reader": name, "name": instance}, level=log_level)
        wait_at_secondary(options.admin(), secondary_of, metrics, stop_with_stdin=stop_with_stdin)
    found = options.admin().resolved()
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.reading import ReaderSettings
    from sequencer.reading.process import load_reader, run_reader_process

    settings = ReaderSettings(
        cluster=found.cluster,
        addresses=tuple(found.addresses),
        identity=found.identity,
        secret=found.secret,
        tls=found.tls,
        stores=tuple(found.stores),
        name=name,
        instance=instance,
        state=state or options.local_directory() / "readers" / name,
        timeout_s=takeover_after,
        read_at=read_at,
        restarts_process=True,
    )
    settings.check()
    made = load_reader(reader, source)
    start_logging({"reader": name, "name": instance}, level=log_level)
    run_reader_process(settings, made, metrics=metrics, stdin=sys.stdin.fileno() if stop_with_stdin else None)
