"""Exit codes of commands, and the exit code of each exception."""

from enum import IntEnum

from sequencer.errors import ConfigError, RefusedError, RejectedError, RetryableError, SequencerError


class ExitCode(IntEnum):
    """Exit codes of every command; they never change their meaning."""

    OK = 0
    """The command succeeded."""
    FAILED = 1
    """The command failed; standard error says why."""
    USAGE = 2
    """The command line is wrong."""
    CONFIGURATION = 3
    """A setting is wrong; the message names the field."""
    UNAVAILABLE = 4
    """The cluster did not answer in time, or cannot process the request now. Repeat the command."""
    REFUSED = 5
    """The cluster refused. With `-o json`, the refusal is printed."""
    DIFFERENT = 6
    """A replay computed another output or state than the log contains."""


EPILOG = (
    "Exit codes: 0 success; 1 failure; 2 wrong usage; 3 invalid configuration; 4 cluster unavailable, try again; 5 "
    "refused by the cluster."
)


def exit_code(error: SequencerError) -> ExitCode:
    """Return the exit code for an exception that ends a command."""
    match error:
        case ConfigError():
            return ExitCode.CONFIGURATION
        case RetryableError():
            return ExitCode.UNAVAILABLE
        case RefusedError() | RejectedError(kind="not_permitted"):
            return ExitCode.REFUSED
        case _:
            return ExitCode.FAILED
