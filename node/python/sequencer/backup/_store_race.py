"""Asks several object stores the same question, and takes the first useful answer.

A request to a store that hangs blocks its thread for minutes, and cannot be cancelled. So each request gets an executor
of its own, and the caller waits for none of them in particular.

Invariant: a store that does not answer delays the answer of another one by `head_start_s`, and by a few percent.
"""

import contextlib
import logging
import math
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future
from typing import Any, Final
from weakref import WeakKeyDictionary

from sequencer.backup._log_archive import LogArchive
from sequencer.environment import Environment
from sequencer.errors import SequencerError, UnavailableError
from sequencer.object_store import ObjectStore

_LOG = logging.getLogger(__name__)
_LOOK_EVERY_S: Final = 0.005
_ASK_AGAIN_S: Final = 1.0
_SILENT_S: Final = 5.0
_UNANSWERED: Final = WeakKeyDictionary[ObjectStore, Future[Any]]()


def wait_for_any(futures: Collection[Future[Any]], timeout_s: float, look_s: float = _LOOK_EVERY_S) -> None:
    """Return when one of some tasks has ended, or after about this time. Each one is awaited for `look_s` in turn."""
    for _ in range(math.ceil(timeout_s / look_s / max(1, len(futures)))):
        for future in futures:
            with contextlib.suppress(TimeoutError):
                future.exception(look_s)
                return


def answering[T](
    users: Sequence[T], store_of: Callable[[T], ObjectStore], ask: Callable[[T], object]
) -> list[T]:
    """Return those users of stores whose question ends soon, with any result.

    A store that has not answered an earlier question yet is left out at once.
    """
    if not (users := [one for one in users if not _is_silent(store_of(one))]):
        return []
    environment = store_of(users[0]).environment
    futures = [environment.executor("stores", 1).submit(ask, one) for one in users]
    end_s = environment.clock.monotonic() + _SILENT_S
    for one, future in zip(users, futures, strict=True):
        try:
            future.exception(max(0.0, end_s - environment.clock.monotonic()))
        except TimeoutError:
            _UNANSWERED[store_of(one)] = future
            _LOG.warning("a store is left out", extra={"facts": {"store": str(store_of(one).location)}})
    return [one for one, future in zip(users, futures, strict=True) if future.done()]


def _is_silent(store: ObjectStore) -> bool:
    return (question := _UNANSWERED.get(store)) is not None and not question.done()


def silent_last(archives: Sequence[LogArchive]) -> Sequence[LogArchive]:
    """Return the logs of some stores; those that do not answer soon come last."""
    if len(archives) < 2:
        return archives
    quick = answering(archives, lambda one: one.store, LogArchive.has_log)
    return sorted(archives, key=lambda one: one not in quick)


def first_answer[T](
    stores: Sequence[ObjectStore],
    ask: Callable[[ObjectStore], T | None],
    environment: Environment,
    *,
    head_start_s: float = 0.0,
    timeout_s: float = math.inf,
) -> T | None:
    """Return the first result of `ask` that is not None; None if all stores have answered with None.

    While one store has not answered, those that had nothing are asked again, because an upload may have ended since.

    Args:
        head_start_s: Time that each store gets before the next one is asked as well.

    Raises:
        SequencerError: No store has a result, and one has failed or has not answered in time.
    """
    clock = environment.clock
    began_s = next_s = clock.monotonic()
    unasked, lacking = list(stores), dict[ObjectStore, float]()
    running: dict[Future[T | None], ObjectStore] = {}
    trouble: SequencerError | None = None
    while unasked or any(store not in lacking for store in running.values()):
        now_s = clock.monotonic()
        if now_s - began_s >= timeout_s:
            silent = ", ".join(str(store.location) for store in running.values() if store not in lacking)
            raise UnavailableError(f"{silent} has not answered within {timeout_s:g} s.", retry_after_s=5.0)
        due = [store for store, again_s in lacking.items() if now_s >= again_s]
        lacking |= dict.fromkeys(due, math.inf)
        if unasked and (now_s >= next_s or not running):
            due.append(unasked.pop(0))
            next_s = now_s + head_start_s
        running |= {environment.executor("stores", 1).submit(ask, store): store for store in due}
        look_s = min(_LOOK_EVERY_S + (now_s - began_s) / 20, _ASK_AGAIN_S)
        wait_for_any(running, look_s, look_s)
        for future in [one for one in running if one.done()]:
            store = running.pop(future)
            try:
                if (result := future.result()) is not None:
                    return result
                lacking[store] = clock.monotonic() + _ASK_AGAIN_S
            except SequencerError as error:
                facts = {"store": str(store.location), "why": str(error)}
                _LOG.warning("a store cannot be read", extra={"facts": facts})
                trouble = error
    if trouble is not None:
        raise trouble
    return None
