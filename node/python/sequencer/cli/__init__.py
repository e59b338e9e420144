"""The `sequencer` command for operators and developers, with one module for each subcommand.

This package parses options and formats output; libraries such as `sequencer.admin` do the work. Other programs can use
`exit_code` and `protect_streams` to end and to print like the commands.
"""

from sequencer.cli.app import main
from sequencer.cli.exits import exit_code
from sequencer.cli.streams import protect_streams

__all__ = ["exit_code", "main", "protect_streams"]
