"""Whatever a method of a reader raises is an ordinary failure, so that the reader stops at that message and says so."""

import asyncio

import pytest
from sequencer.reader.calling import Caller


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("error", [SystemExit, asyncio.CancelledError])
def test_an_exit_or_a_foreign_cancellation_is_an_ordinary_failure(error, is_async):
    def plain():
        raise error

    async def coroutine():
        plain()

    with pytest.raises(RuntimeError, match=error.__name__):
        asyncio.run(Caller()(coroutine if is_async else plain))


def test_a_timeout_still_cancels_a_method():
    async def call():
        async with asyncio.timeout(0):
            await Caller()(asyncio.Event().wait)

    with pytest.raises(TimeoutError):
        asyncio.run(call())
