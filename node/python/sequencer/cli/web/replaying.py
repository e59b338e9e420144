"""The child process of `past_state`: replays a service up to one position, and answers questions about that state."""

import json
import os
import resource
import sys
import time
from contextlib import suppress
from multiprocessing.connection import Connection as Channel
from typing import Final

import msgspec
import typer

from sequencer.admin import Admin, ClusterStatus
from sequencer.cli.json_messages import parse_message
from sequencer.cli.replay_inspection import ask_state, state_at
from sequencer.cli.service.options import policy_of
from sequencer.cli.web import state_views
from sequencer.cli.web.past_state import ANSWER_S, Moment, changed_ns
from sequencer.errors import FailedError, SequencerError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.replay import replay_service
from sequencer.replay._follower_log import FollowerLog
from sequencer.replay._later_log import LaterOutputs, compare_later
from sequencer.state_machine import StoppedError
from sequencer.state_machine.skips import skip_key
from sequencer.types import Position, with_service_name

_NICENESS: Final = 10
_IDLE_S: Final = 600.0


class Replayed:
    """The state at a moment.

    Raises:
        SequencerError: As for `replay --show`.
    """

    def __init__(self, moment: Moment) -> None:
        self._connection, entry, position, _ = moment
        log = self._log()
        found = replay_service(
            log,
            entry.entrypoints,
            service=entry.name,
            default_version=entry.version,
            until=position,
            snapshot_at_most=position,
            stored_snapshots="nearest",
            bad_input=policy_of(entry.bad_input),
            digests=False,
        )
        self._name, self._report = found.name, found.report
        self._kernel, self._proof = state_at(found, position)
        self._queries = {
            one.__qualname__: one for machine in self._kernel.machines for one in machine._spec.answers
        }
        self._changes: state_views.Changes | None = None

    def look(self, path: list[str], key: str, skip: int) -> state_views.Look:
        """Return a part of the state; see `state_views.look`."""
        return state_views.Look(
            node=state_views.look(self._kernel, path, key, skip),
            time_ns=self._kernel.time_ns,
            replayed_from=self._report.begin,
            outputs=self._proof.outputs,
            differs_at=self._proof.differs_at,
            doubt=self._proof.doubt,
            queries={
                name: [(one.encode_name, one.required) for one in msgspec.structs.fields(struct)]
                for name, struct in self._queries.items()
            },
        )

    def changes(self) -> state_views.Changes:
        """Return what the next frame changes."""
        self._changes = self._changes or self._apply_next()
        return self._changes

    def _apply_next(self) -> state_views.Changes:
        after, position = self._kernel.copy(), Position(self._kernel.position)
        log, service = self._log(), self._report.service
        try:
            after.apply_frames(log.frame_at(position), position)
        except StoppedError as error:
            return state_views.Changes(failure=with_service_name(str(error), service, self._name))
        later = compare_later(after, log, service) or LaterOutputs(0, None, is_complete=False)
        # The frame may itself be an output that differs.
        differs_at = position if after.divergence and not self._kernel.divergence else later.differs_at
        return state_views.compare(self._kernel, after)._replace(
            is_skipped=skip_key(position) in self._kernel.skips,
            differs_at=self._proof.differs_at or differs_at,
            is_proved=later.is_complete and not self._proof.doubt,
        )

    def _log(self) -> FollowerLog:
        connection = self._connection
        return FollowerLog(
            connection, Admin(connection).status() if connection.admin_endpoints else ClusterStatus(())
        )

    def answer(self, name: str, texts: dict[str, str]) -> state_views.Answer:
        """Answer a query whose fields are given as JSON, or as plain text."""
        if (struct := self._queries.get(name)) is None:
            raise FailedError(f"This code answers no query {name}.")
        kinds = {one.encode_name: one.type for one in msgspec.structs.fields(struct)}
        pairs = (
            f"{json.dumps(field)}: {_as_json(text, kinds.get(field))}"
            for field, text in texts.items()
            if text
        )
        fields = f"{{{', '.join(pairs)}}}"
        title, value, _ = ask_state(self._kernel, parse_message(struct, fields), struct.__module__)
        node = state_views.node_of(title, value, self._kernel)
        return state_views.Answer(f"{struct.__module__}:{name}", fields, node)


def _as_json(text: str, kind: object) -> str:
    """Return the text itself if it is JSON for a field, and otherwise in quotes."""
    for candidate in (text, json.dumps(text)):
        with suppress(msgspec.MsgspecError, TypeError):
            msgspec.json.decode(candidate, type=kind)
            return candidate
    # The check of the whole query names the mistake.
    with suppress(ValueError, RecursionError):
        json.loads(text)
        return text
    return json.dumps(text)


def _limit() -> None:
    """Leave the host to its other work. The limit of CPU time also ends a replay whose console was killed."""
    os.nice(_NICENESS)
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    for kind, limit in ((resource.RLIMIT_DATA, memory // 2), (resource.RLIMIT_CPU, 2 * ANSWER_S)):
        # A lower limit stays, and macOS refuses that of the memory.
        with suppress(ValueError, OSError):
            resource.setrlimit(kind, (limit, limit))


def _imported(began_ns: int) -> dict[str, int | None]:
    """Return the time of the last change of each imported file; None if the import may have been before that change."""
    paths = (getattr(module, "__file__", None) for module in list(sys.modules.values()))
    times, now_ns = {path: changed_ns(path) for path in paths if isinstance(path, str)}, time.time_ns()
    return {path: None if began_ns <= time_ns <= now_ns else time_ns for path, time_ns in times.items()}


def _serve(channel: Channel) -> None:
    """Answer each request with an error, a result, whether there is a state, and the imported files. End when idle."""
    replayed, began_ns = None, time.time_ns()
    while channel.poll(_IDLE_S):
        moment, method, arguments = channel.recv()
        error, result = "", None
        try:
            replayed = replayed or Replayed(moment)
            result = getattr(replayed, method)(*arguments)
        except SequencerError as failure:
            error = str(failure)
        except typer.BadParameter as failure:
            error = f"{failure.message[:1].upper()}{failure.message[1:]}"
        except MemoryError:
            raise
        except Exception as failure:  # noqa: BLE001  # the boundary of the process, and the state is the user's
            error = f"The state cannot be shown: {failure!r}."
        channel.send((error, result, replayed is not None, _imported(began_ns)))


if __name__ == "__main__":
    _limit()
    collect_rarely()
    with suppress(EOFError, OSError):
        _serve(Channel(int(sys.argv[1])))
    os._exit(0)
