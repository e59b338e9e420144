"""`sequencer reader skip`, `retry`, `rebuild` and `delete`: give a reader an order, and print its reaction."""

import sys
from dataclasses import asdict
from typing import Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.admin import Reaction, ReaderAdmin
from sequencer.admin._reader import REACTION_WAIT_S
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, RefusableOption, as_advice, print_json, print_note, print_text
from sequencer.cli.reader.status import NameArgument, print_problems
from sequencer.errors import FailedError
from sequencer.node.admin_bodies import EXACT_MAX

WaitOption = Annotated[
    float,
    typer.Option(
        "--wait", metavar="SECONDS", min=0, help="Longest wait for the reader's reaction; 0 for none."
    ),
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]


def skip(
    name: NameArgument,
    position: Annotated[
        int, typer.Argument(metavar="POSITION", min=1, max=EXACT_MAX, help="Position of the message.")
    ],
    options: ConnectionOptions,
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            help="Skip the message even if the reader has not stopped at it. If it has, forget the oldest of 64 skips.",
        ),
    ] = False,
    wait: WaitOption = REACTION_WAIT_S,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Leave out the message at which a reader has stopped. That message has no effects, also in a later rebuild.

    The exit code is 1 if the reader then has another problem. The output says whether the skip has taken effect.

    Example: sequencer reader skip report 1136
    """
    reaction = _reader(name, options).skip(position, force=force, wait_s=wait)
    success = f"skips the message at position {position}, and is running."
    _print(reaction, success, options, wait, output, skipped=position)


def retry(
    name: NameArgument,
    options: ConnectionOptions,
    wait: WaitOption = REACTION_WAIT_S,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Let a reader that has stopped try again, after you have removed the cause.

    Example: sequencer reader retry report
    """
    reaction = _reader(name, options).retry(wait_s=wait)
    _print(reaction, "is running.", options, wait, output)


def rebuild(
    name: NameArgument,
    options: ConnectionOptions,
    position: Annotated[
        int | None,
        typer.Option(
            "--from",
            metavar="POSITION",
            min=0,
            max=EXACT_MAX,
            help="Position of the first frame to read. It becomes the reader's start.",
            show_default="the reader's start",
        ),
    ] = None,
    yes: YesOption = False,
    wait: WaitOption = REACTION_WAIT_S,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Let a reader read the log again. A projection first deletes all its rows; any other reader repeats its effects.

    The command first checks that the nodes or the stores have the log. It returns when the reader has begun.

    Example: sequencer reader rebuild report --yes
    """
    reader = _reader(name, options)
    position = reader.check_rebuild(position)
    if not yes:
        cursor = reader.status().status.cursor
        effects = (
            "Any other reader repeats its effects, such as e-mails and payments."
            if position <= cursor
            else "The messages in between get no effects."
        )
        _confirm(
            f"Reader {name} is at position {cursor}, and will continue at {position}. A projection first deletes all "
            f"its rows. {effects}",
            f"Rebuild {name}?",
        )
    reaction = reader.rebuild(position, wait_s=wait)
    _print(reaction, f"has begun again at position {position}.", options, wait, output)


def delete(
    name: NameArgument,
    options: ConnectionOptions,
    yes: YesOption = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Forget a reader's cursor, and release its hold on the log. Stop its instances first. Its target stays as it is.

    For a source, the command asks for confirmation.

    Example: sequencer reader delete report
    """
    reader = _reader(name, options)
    found = reader.status().status
    if found.is_source and not yes and not found.holder_name:
        _confirm(
            f"{name} is a source, and the cluster will forget its offsets. A new source of its topics can continue "
            "at them only until the log is trimmed; later it may publish the commands a second time.",
            f"Delete {name}?",
        )
    done = reader.delete()
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done)})
    else:
        print_text(f"Reader {name} is deleted, and holds no log. It was at position {found.cursor}.")


def _reader(name: str, options: ConnectionOptions) -> ReaderAdmin:
    return options.admin(changes=True).reader(name, command_options=options.flags())


def _confirm(warning: str, question: str) -> None:
    print_note(warning)
    try:
        is_confirmed = sys.stdin is not None and typer.confirm(question, err=True)
    except typer.Abort:
        # The prompt has no line break.
        print_note("")
        is_confirmed = False
    if not is_confirmed:
        text = "Nothing was changed."
        step = Step("Answer with y, or add --yes.")
        raise Problem("not_confirmed", text, steps=(step,)).error(FailedError)


def _print(
    reaction: Reaction,
    success: str,
    options: ConnectionOptions,
    wait_s: float,
    output: Output,
    *,
    skipped: int = 0,
) -> None:
    """Print a reaction. Exit with a failure if the reader has a problem again, or has not reacted in time.

    Args:
        skipped: Position that the order skips; 0 for any other order.
    """
    outcome, name = reaction.outcome, reaction.reader.name
    is_ok = outcome in ("running", "inactive") or not wait_s
    placed = f"The order is in the log at position {reaction.order}"
    has_obeyed = outcome not in ("pending", "inactive")
    is_skipped = bool(skipped) and has_obeyed and reaction.reader.status.problem_at != skipped
    if output is Output.JSON:
        fields = {"ok": is_ok, "order": reaction.order, "outcome": outcome, "reader": reaction.reader}
        print_json(fields | ({"is_skipped": is_skipped} if skipped else {}))
    elif outcome == "running":
        print_text(f"Reader {name} {success}")
    elif outcome == "inactive" and reaction.reader.status.is_off:
        print_text(f"{placed}, but no instance can carry it out.")
        print_problems([reaction.reader])
    elif outcome == "inactive":
        print_text(f"{placed}. Reader {name} has no active instance; the next one carries it out.")
    elif outcome == "pending":
        step = Step("Follow it with {command}.", "reader status", (name,))
        print_text(
            f"{placed}, but reader {name} has not carried it out yet. {as_advice(step, options.flags())}"
        )
    elif outcome == "refused" and (note := reaction.reader.note) is not None:
        print_text(f"Nothing was changed. {note.text}")
        for step in note.steps:
            print_text(as_advice(step, options.flags()))
    elif is_skipped:
        print_text(
            f"{placed}. Reader {name} skips the message at position {skipped}, but has another problem."
        )
        print_problems([reaction.reader])
    else:
        print_text(f"{placed}. The reader has followed it, but has a problem again.")
        print_problems([reaction.reader])
    if not is_ok:
        raise typer.Exit(ExitCode.FAILED)
