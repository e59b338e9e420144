"""Asks the stores about replacements: whether a program's cluster was replaced, and what a replacement has lost.

A replaced cluster that has no fence stays open until its archiver has read a store: below cluster version 6, or if it
has run all the time. Its gateways and readers must not start meanwhile.

Invariant: once a store has shown the record of a replacement, only that store can end the wait. Otherwise a store that
does not answer delays the start by `ANSWER_S`: the outage of a backup must not stop a healthy cluster.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import cache
from typing import Final

from sequencer._problems import Problem, Step
from sequencer.client._client import Client
from sequencer.client._restores import Restore
from sequencer.environment import Environment
from sequencer.errors import RetryableError, SequencerError

_LOG = logging.getLogger(__name__)
ANSWER_S: Final = 2.0


async def wait_while_replaced(client: Client, on_replaced: Callable[[str], None]) -> None:
    """Return once no store of a client says that its cluster is replaced.

    Args:
        on_replaced: Called with the reason for a wait, and with an empty text at the end.
    """
    await asyncio.gather(
        *(_wait_for(url, client._cluster, client._environment, on_replaced) for url in client._stores)
    )
    on_replaced("")


async def is_lossless(client: Client, restore: Restore) -> bool:
    """Return whether a restore has closed its ancestor, and has kept all of its log. One store must prove that.

    Each store is asked until it answers, so the caller must not wait for the result.
    """
    if restore.mode != "replacement":
        return False
    asked = [asyncio.ensure_future(_proves(url, client, restore)) for url in client._stores]
    try:
        for answer in asyncio.as_completed(asked):
            if await answer:
                return True
    finally:
        for one in asked:
            one.cancel()
    return False


async def _proves(url: str, client: Client, restore: Restore) -> bool:
    from sequencer.backup import read_origin
    from sequencer.object_store import ObjectStore

    def look() -> bool:
        store = ObjectStore(url, environment=client._environment)
        origin = read_origin(store, client._cluster)
        while origin is not None and origin.start > restore.position:
            origin = read_origin(store, origin.cluster)
        if origin is None or (origin.cluster, origin.position) != (restore.ancestor, restore.ancestor_end):
            return False
        return origin.is_ancestor_closed and origin.position == origin.ancestor_end

    executor = client._environment.executor("origin", 1)
    while True:
        try:
            return await asyncio.wrap_future(executor.submit(look))
        except RetryableError:
            await asyncio.sleep(ANSWER_S)
        except SequencerError as error:
            _LOG.warning(
                "a store does not tell what a restore has lost", extra={"facts": {"why": str(error)}}
            )
            return False


async def _wait_for(
    url: str, cluster: str, environment: Environment, on_replaced: Callable[[str], None]
) -> None:
    # The libraries of the stores load slowly, and a program without stores does not need them.
    from sequencer.backup._replacement import holder_of
    from sequencer.object_store import ObjectStore

    executor = environment.executor("replacement", 1)
    store = cache(lambda: ObjectStore(url, environment=environment))

    async def look() -> str | None:
        return await asyncio.wrap_future(executor.submit(lambda: holder_of(store(), cluster)))

    try:
        async with asyncio.timeout(ANSWER_S):
            by = await look()
    except (TimeoutError, SequencerError) as error:
        facts = {"store": url, "why": str(error) or "no answer"}
        _LOG.warning("a store does not tell whether this cluster was replaced", extra={"facts": facts})
        return
    if by is not None:
        steps = (
            Step("Connect this program to that cluster."),
            Step("If that restore has not finished, {command} withdraws it.", "backup activate"),
        )
        text = f"{url} says that cluster {by} replaces cluster {cluster}."
        why = Problem("cluster_replaced", text, {"cluster": cluster}, steps).render()
        _LOG.error("waiting: this cluster was replaced", extra={"facts": {"why": why}})
        on_replaced(why)
    while by is not None:
        await asyncio.sleep(ANSWER_S)
        with contextlib.suppress(SequencerError):
            by = await look()
