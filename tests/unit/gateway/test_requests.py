"""Which requests of the log reach a gateway. The member is a stand-in that records what it would publish."""

import asyncio
from types import SimpleNamespace

import pytest
from sequencer.gateway import Gateway
from sequencer.gateway._requests import (
    SURVEYS_PER_S_MAX,
    Reply,
    Request,
    Requests,
    Survey,
    encode_exchange,
    read_exchange,
)
from sequencer.gateway._role import Grant

ADMINISTRATOR = 5, 2
"""Session and role epoch of the holder."""


class Echo(Gateway):
    request_kind = "echo"

    async def on_request(self, request):
        return request.decode().upper().encode()


def replies(*messages, source=ADMINISTRATOR, may_speak=True):
    async def run():
        published, tasks = [], []
        member = SimpleNamespace(may_speak=may_speak, role_epoch=1, announce=published.append)

        def spawn(work):
            tasks.append(asyncio.ensure_future(work))
            return tasks[-1]

        requests = Requests("desk", "a", Echo(), member, spawn)
        requests.role.grant = Grant(role_epoch=2, session=5, session_epoch=1)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(asyncio.get_running_loop(), "time", lambda: 7.0)
            for message in messages:
                requests.read(*source, message if isinstance(message, bytes) else encode_exchange(message))
        await asyncio.gather(*tasks)
        return list(map(read_exchange, published))

    return asyncio.run(run())


def test_only_the_active_gateway_answers_and_only_the_holder_of_the_role():
    request = Request(1, b"x")
    assert replies(b"seqgwrq1\xc1", request) == [Reply(1, "desk", "a", b"X")]
    assert replies(request, may_speak=False) == []
    assert replies(request, source=(6, 2)) == replies(request, source=(5, 1)) == []


def test_an_exception_becomes_a_reply():
    (reply,) = replies(Request(1, b"\xff"))
    assert "UnicodeDecodeError" in reply.error


def test_anybody_gets_replies_to_surveys_of_the_right_kind_but_not_to_a_flood():
    found = replies(Survey(0, "other"), *(Survey(token, "echo") for token in range(1, 1000)), source=(9, 9))
    assert [one.token for one in found] == list(range(1, SURVEYS_PER_S_MAX + 1))
