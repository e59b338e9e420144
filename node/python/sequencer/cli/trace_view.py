"""Formats a trace as a tree: the chain of causes, the requested frame, and its effects below it."""

from typing import assert_never

from rich.text import Text
from rich.tree import Tree

from sequencer._text._printable import printable
from sequencer.cli.frames import time_text
from sequencer.cli.output import make_line
from sequencer.cli.top_view import duration
from sequencer.monitoring.tree import Ended, Hop, Trace

_MESSAGE_CHARACTERS = 120


def to_tree(trace: Trace) -> Tree:
    """Convert a trace to a tree for the terminal."""
    top: Tree | None = None
    branch: Tree | None = None
    for hop in [*trace.causes, trace.root]:
        label = to_label(hop, is_root=hop is trace.root)
        if branch is None:
            top = branch = Tree(label)
        else:
            branch = branch.add(label)
    assert top is not None and branch is not None  # noqa: S101  # there is always a root
    waiting = [(branch, trace.root)]
    while waiting:
        parent, hop = waiting.pop()
        for effect in hop.effects:
            waiting.append((parent.add(to_label(effect)), effect))
    return top


def to_label(hop: Hop, *, is_root: bool = False) -> Text:
    """Format a frame on one line, or on two if its message is decoded or a notice."""
    who = hop.source_name or f"{'service' if hop.is_from_service else 'session'} {hop.source}"
    words = [
        f"{hop.position}",
        "heartbeat" if hop.is_heartbeat else hop.record or hop.kind,
        f"{who} {hop.epoch}:{hop.sequence}",
    ]
    if hop.schema_id:
        words.append(f"schema {hop.schema_id} v{hop.schema_version}")
    words.append(f"{hop.size} B")
    words.append(
        time_text(hop.timestamp_ns)
        if hop.after_cause_ns is None
        else f"+{duration(hop.after_cause_ns / 1e3)}"
    )
    if not is_root and hop.after_cause_ns is not None and hop.after_root_ns != hop.after_cause_ns > 0:
        words.append(f"({_signed(hop.after_root_ns)} from the requested frame)")
    text = make_line("  ".join(words), "bold" if is_root else "")
    if hop.message_type is not None and isinstance(hop.message, dict):
        fields = ", ".join(f"{name}={value!r}" for name, value in hop.message.items())
        line = printable(f"{hop.message_type}({fields})")
        if len(line) > _MESSAGE_CHARACTERS:
            line = f"{line[: _MESSAGE_CHARACTERS - 3]}..."
        text.append(f"\n{line}", style="dim")
    if hop.origin is not None:
        text.append(f"\n{hop.origin}")
    if hop.reply is not None:
        text.append(f"\n{printable(hop.reply['text'])}")
    if hop.notice is not None:
        text.append(f"\nnotice: {printable(hop.notice['text'])}", style="yellow")
    return text


def notes(trace: Trace, within_s: float) -> list[str]:
    """Return sentences about facts that the tree does not show."""
    lines = []
    if trace.causes_note is not None:
        lines.append(f"Further causes are not shown: {trace.causes_note}.")
    effects = {0: "No effects", 1: "1 effect"}.get(trace.effects, f"{trace.effects} effects")
    match trace.ended:
        case Ended.END_OF_LOG:
            lines.append(f"{effects} up to the end of the log at {trace.effects_read_to}.")
        case Ended.WITHIN:
            lines.append(
                f"{effects} within {within_s:g} s of log time, up to position {trace.effects_read_to}. Use --within to "
                "search further."
            )
        case Ended.EFFECTS:
            lines.append(f"{effects} up to position {trace.effects_read_to}. Use --effects to show more.")
        case _:
            assert_never(trace.ended)
    return lines


def _signed(ns: int) -> str:
    return f"{'-' if ns < 0 else '+'}{duration(abs(ns) / 1e3)}"
