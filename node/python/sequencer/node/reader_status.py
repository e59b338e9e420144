"""The part of a node's status that describes one reader."""

from typing import Annotated

from msgspec import Meta, Struct


class ReaderStatus(Struct, frozen=True, kw_only=True):
    """One reader, according to this node's log up to its end. Times are log times, in nanoseconds since 1970."""

    name: str
    group: Annotated[int, Meta(description="Id of its role group.")]
    cursor: Annotated[int, Meta(description="It needs no log before this position.")]
    reads_archive: Annotated[bool, Meta(description="Whether its instances also read archived log.")] = False
    is_retired: Annotated[bool, Meta(description="Whether it only keeps its cursor, and holds no log.")] = (
        False
    )
    is_source: Annotated[bool, Meta(description="Whether it publishes commands from the outside.")] = False
    state: Annotated[
        str, Meta(description="`running`, `retrying` or `stopped`, according to its newest report.")
    ] = "running"
    problem: Annotated[
        str, Meta(description="Reason why it retries or has stopped; while it runs, a note.")
    ] = ""
    problem_at: Annotated[int, Meta(description="Position of the message with the problem; 0 for none.")] = 0
    waiting_ns: Annotated[
        int, Meta(description="Time of the oldest message that it had seen and not finished; 0 for none.")
    ] = 0
    reported_ns: Annotated[int, Meta(description="Time of its newest report; 0 if it has never run.")] = 0
    ordered: Annotated[int, Meta(description="Position of the newest order to it; 0 for none.")] = 0
    ordered_ns: Annotated[int, Meta(description="Time of that order.")] = 0
    obeyed: Annotated[int, Meta(description="Position of the newest order on which it has acted.")] = 0
    rewind: Annotated[int, Meta(description="Position of the newest order to rewind; 0 for none.")] = 0
    rewind_to: Annotated[int, Meta(description="Position that this order names.")] = 0
    skips: Annotated[tuple[int, ...], Meta(description="The last 64 positions that it shall skip.")] = ()
    holder_name: Annotated[str, Meta(description="Session of the active instance; empty for none.")] = ""
    instances: Annotated[int, Meta(description="Number of instances with a live session.")] = 0
    vacant_ns: Annotated[int, Meta(description="Time at which its role last became free; 0 for never.")] = 0
    is_off: Annotated[
        bool,
        Meta(description="Whether no instance becomes active, because the cluster is a copy or replaced."),
    ] = False
    held_from: Annotated[
        int | None, Meta(description="Start of its hold on the log; null if a store holds the log for it.")
    ] = None
    held_bytes: Annotated[int, Meta(description="Size of the log from there to the commit position.")] = 0
    now_ns: Annotated[int, Meta(description="Newest time that this node knows.")] = 0
