"""The child process of `past_state`: replays a service up to one position, and answers questions about that state."""

import json
import os
import resource
import sys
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
from sequencer.cli.web.past_state import ANSWER_S, Moment
from sequencer.errors import FailedError, SequencerError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.replay import replay_service
from sequencer.replay._follower_log import FollowerLog
from sequencer.state_machine import StoppedError
from sequencer.types import Position, with_service_name

_NICENESS: Final = 10


class Replayed:
    """The state at a moment.

    Raises:
        SequencerError: As for `replay --show`.
    """

    def __init__(self, moment: Moment) -> None:
        connection, entry, position = moment
        status = Admin(connection).status() if connection.admin_endpoints else ClusterStatus(())
        self._log = FollowerLog(connection, status)
        found = replay_service(
            self._log,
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
        self._kernel, self._doubt = state_at(found, position)
        self._queries = {
            one.__qualname__: one for machine in self._kernel.machines for one in machine._spec.answers
        }
        self._changes: state_views.Changes | None = None

    def look(self, path: list[str], key: str, skip: int) -> state_views.Look:
        """Return a part of the state; see `state_views.look`."""
        report = self._report
        return state_views.Look(
            node=state_views.look(self._kernel, path, key, skip),
            time_ns=self._kernel.time_ns,
            replayed_from=report.begin,
            outputs=report.outputs,
            differs_at=None if report.difference is None else report.difference.position,
            doubt=self._doubt,
            queries={
                name: [(one.encode_name, one.required) for one in msgspec.structs.fields(struct)]
                for name, struct in self._queries.items()
            },
        )

    def changes(self) -> state_views.Changes:
        """Return what the next frame changes."""
        if self._changes is None:
            after, position = self._kernel.copy(), Position(self._kernel.position)
            try:
                after.apply_frames(self._log.frame_at(position), position)
                self._changes = state_views.compare(self._kernel, after)
            except StoppedError as error:
                self._changes = state_views.Changes(
                    failure=with_service_name(str(error), self._report.service, self._name)
                )
        return self._changes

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
        title, value, _ = ask_state(self._kernel, parse_message(struct, fields))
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


def _serve(channel: Channel, idle_s: float) -> None:
    """Answer each request with an error and a result, until the console ends or asks nothing more."""
    replayed = None
    while channel.poll(idle_s):
        moment, method, arguments = channel.recv()
        try:
            replayed = replayed or Replayed(moment)
            channel.send(("", getattr(replayed, method)(*arguments)))
        except SequencerError as error:
            channel.send((str(error), None))
        except typer.BadParameter as error:
            channel.send((f"{error.message[:1].upper()}{error.message[1:]}", None))
        except MemoryError:
            raise
        except Exception as error:  # noqa: BLE001  # the boundary of the process, and the state is the user's
            channel.send((f"The state cannot be shown: {error!r}.", None))
        if replayed is None:
            # The next attempt imports the code again.
            return


if __name__ == "__main__":
    _limit()
    collect_rarely()
    with suppress(EOFError, OSError):
        _serve(Channel(int(sys.argv[1])), float(sys.argv[2]))
    os._exit(0)
