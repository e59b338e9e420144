"""The comparison of a client with the log, once the client has forgotten its oldest decisions."""

from types import SimpleNamespace

from exchange.ws.client import WsClient
from exchange.ws.proof import _compare


def test_an_old_refusal_demands_no_forgotten_decision_and_is_still_checked():
    client = WsClient(["ws://unused"], "token", kept=2)
    client.refused[1] = SimpleNamespace()
    logged = {(7, key): ("accepted", key * 64) for key in range(2, 10)}
    for (_, key), (event, position) in logged.items():
        client._decide(key, SimpleNamespace(event=event, position=position, client=0), is_repeat=False)

    assert 2 not in client.decisions
    assert _compare(7, client, logged) == []
    for key in (1, 9, 10):
        assert len(_compare(7, client, logged | {(7, key): ("rejected", 8)})) == 1
