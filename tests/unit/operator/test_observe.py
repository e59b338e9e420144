"""Conversion of pods to facts: the reason why a pod does not run, with the text for the condition.

Input: pods as returned by the API. The texts of Kubernetes were copied from a real cluster.
"""

from typing import Any

import pytest
from sequencer.errors import NotFormattedError
from sequencer.node import NodeConfig
from sequencer.node.process import start_node
from sequencer.service._divergence import changed_code_error, halt_error, own_error
from sequencer.state_machine import Diverged, Divergence
from sequencer.types import Position
from sequencer_operator.observe.objects import pod_facts
from sequencer_operator.plan.advice import Advice, advise_all, find_advice
from sequencer_operator.plan.wordings import NO_LOG

KILLED = {"terminated": {"reason": "OOMKilled", "exitCode": 137}}
PULL = 'failed to pull and unpack image "registry.example.com/node:1": 401 Unauthorized'


def pod(container: dict[str, Any]) -> dict[str, Any]:
    return {
        "metadata": {"name": "main-1-0", "uid": "u", "labels": {"sequencer.dev/part": "member"}},
        "status": {"phase": "Running", "containerStatuses": [{"name": "node", **container}]},
    }


@pytest.mark.parametrize(
    ("container", "trouble", "killed", "reason"),
    [
        ({"state": {"running": {}}}, "", "", None),
        ({"state": {"running": {}}, "lastState": KILLED}, "", "OOMKilled", "OOMKilled"),
        (
            {
                "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}},
                "lastState": KILLED,
            },
            "CrashLoopBackOff: OOMKilled",
            "OOMKilled",
            "OOMKilled",
        ),
        (
            {
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": {"reason": "Error", "message": "one\nthe secret is empty\n"}},
            },
            "CrashLoopBackOff: the secret is empty",
            "",
            None,
        ),
        (
            {"state": {"waiting": {"reason": "ErrImagePull", "message": PULL}}},
            f"ErrImagePull: {PULL}",
            "",
            "ImagePullFailed",
        ),
    ],
    ids=["runs", "was killed for memory", "is killed again and again", "fails", "no image"],
)
def test_why_a_pod_does_not_run(
    container: dict[str, Any], trouble: str, killed: str, reason: str | None
) -> None:
    found = pod_facts(pod(container))
    assert (found.trouble, found.killed) == (trouble, killed)
    advice = find_advice(trouble or killed, "trading")
    assert (advice.reason if advice else None) == reason


def test_the_error_of_a_member_on_an_empty_disk_is_evidence_in_every_release(tmp_path) -> None:
    name = "00000000-0000-4000-8000-000000000001"
    config = NodeConfig(
        cluster=name, node=1, data=name, directory=str(tmp_path), listen="127.0.0.1:0", insecure=True
    )
    with pytest.raises(NotFormattedError) as raised:
        start_node(config)
    first_release = "/var/lib/sequencer holds no log. If this node is new, start it once with --init."
    for message in (str(raised.value), first_release):
        ended = {"terminated": {"reason": "Error", "message": message}}
        trouble = pod_facts(
            pod({"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": ended})
        ).trouble
        assert (NO_LOG in trouble, find_advice(trouble, "trading").reason) == (True, "DataLost")
        assert "--init" not in trouble


def test_replicas_that_differ_have_a_reason_of_their_own() -> None:
    found = Divergence(1, 5, Position(800), 1, Diverged.OUTPUT, 7, 8)
    halt = halt_error({1: found}, replica=0, replicas=2)
    for error, reason in (
        (own_error(found), "Diverged"),
        (halt, "Diverged"),
        (changed_code_error(found), "CodeDiffers"),
    ):
        advice = find_advice(f"CrashLoopBackOff: {error}"[:300], "trading")
        assert advice is not None and advice.reason == reason


def test_advice_for_several_pods_is_said_once() -> None:
    otherwise = Advice("MembersUnwell", "Look.")
    same = advise_all(
        [find_advice(one, "trading") for one in ("OOMKilled", "CrashLoopBackOff: OOMKilled")], otherwise
    )
    assert same == find_advice("OOMKilled", "trading")
    mixed = advise_all([find_advice(one, "trading") for one in ("OOMKilled", "it has no leader")], otherwise)
    assert mixed.reason == "MembersUnwell"
    assert mixed.next_step.endswith("Look.")
