"""Assembles the commands, and converts exceptions to messages and exit codes.

Each command has a module of its own, named like the command. Only the module of the requested command is imported,
because all of them together would triple the start-up time.
"""

import gc
import sys
from collections.abc import Callable
from importlib import import_module
from typing import NoReturn

import typer

from sequencer._system._private_files import create_private_files
from sequencer._system._stop_requests import end_process
from sequencer.cli.exits import EPILOG, ExitCode, exit_code
from sequencer.cli.failures import problem_of_failure, report_wrong_usage
from sequencer.cli.option_groups import Commands, narrowed, program_options
from sequencer.cli.output import print_note
from sequencer.cli.plain_values import convert_plain_values
from sequencer.cli.streams import protect_streams
from sequencer.errors import SequencerError

_COMMANDS = (
    *("new", "manifests", "token", "plan"),
    *("node", "dev", "status", "doctor", "publish", "subscribe", "top", "trace", "console", "query"),
    *("http", "lint", "bench", "stat", "trim", "finalize", "replay", "analyze"),
)
"""Commands without subcommands, in the order of the help text."""
_GROUPS = {
    "service": "service.app",
    "gateway": "gateway",
    "reader": "reader.app",
    "wait": "wait",
    "leader": "leader",
    "member": "member",
    "backup": "backup.app",
    "secondary": "secondary",
    "log": "log",
    "schema": "schema",
    "fix": "fix.app",
    "profile": "profile",
}
"""Commands with subcommands, and their modules."""


def make_app(command: str | None = None) -> Commands:
    """Return the application, with only one of its commands if `command` names one, and otherwise with all."""
    app = Commands(
        name="sequencer",
        help="Run, inspect and change clusters that replicate one totally ordered log.",
        epilog=EPILOG,
        no_args_is_help=True,
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    # With a callback, an application with a single command still expects its name.
    app.callback()(program_options)
    is_known = command in (*_COMMANDS, *_GROUPS)
    for name in _COMMANDS:
        if not is_known or name == command:
            module = import_module(f"sequencer.cli.{name}")
            app.command(epilog=getattr(module, "COMMAND_EPILOG", EPILOG))(getattr(module, name))
    for name, path in _GROUPS.items():
        if not is_known or name == command:
            app.add_typer(import_module(f"sequencer.cli.{path}").app, name=name, epilog=EPILOG)
    return app


def main() -> None:
    """Run the command of this process's command line, and exit with an `ExitCode`."""
    # Only a new project has no messages.
    if sys.argv[1:2] != ["new"]:
        create_private_files()
    run_program(make_app)


def run_program(make: Callable[[str | None], Commands], name: str | None = None) -> NoReturn:
    """Load the command of this process's command line with `make`, run it, and exit."""
    protect_streams()
    # Modules live as long as the process. Searching them for garbage, during the imports and again at the exit, would
    # take a quarter of the time of a short command. `program_options` enables the collector again.
    gc.disable()
    end_process(run_app(_parser(make, sys.argv[1:]), name=name))


def run(arguments: list[str] | None = None) -> int:
    """Run one command.

    Args:
        arguments: Arguments after the program's name; None uses those of the process.

    Returns:
        The exit code.
    """
    return run_app(_parser(make_app, sys.argv[1:] if arguments is None else arguments), arguments)


def _parser(make: Callable[[str | None], Commands], words: list[str]) -> Callable[..., object]:
    """Build only what a command line needs."""
    command = typer.main.get_command(narrowed(make(next(iter(words), None)), words))
    convert_plain_values(command)
    return command


def run_app(
    app: Callable[..., object], arguments: list[str] | None = None, *, name: str | None = None
) -> int:
    """Run one command of an application, print its error as a sentence, and return the exit code.

    Any exception that is not handled here is a fault in code, and keeps its traceback.

    Args:
        name: Name of the program in help texts; None uses that of the process.
    """
    code: int = ExitCode.OK
    try:
        try:
            app(arguments, prog_name=name)
        except SystemExit as end:
            if not isinstance(end.code, int | None):
                # The user's code has called `sys.exit` with a text.
                print_note(str(end.code))
                return ExitCode.FAILED
            code = end.code or ExitCode.OK
            # `typer` exits while it handles the error of its parser.
            report_wrong_usage(end.__context__, sys.argv[1:] if arguments is None else arguments)
        sys.stdout.flush()
    except SequencerError as error:
        print_note(str(error))
        return exit_code(error)
    except (OSError, UnicodeEncodeError) as error:
        if (problem := problem_of_failure(error)) is None:
            raise
        print_note(problem.text)
        return ExitCode.FAILED if isinstance(error, OSError) else ExitCode.USAGE
    return code
