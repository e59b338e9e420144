"""Conditions that change several times within seconds are reported as one change, and refused writes include advice.

Input: the reported conditions and the observed ones, second by second. Output: the newly reported conditions.
"""

from datetime import UTC, datetime, timedelta

import pytest
from sequencer_operator.api.common import Condition
from sequencer_operator.plan.conditions import Claim, hold_back, merge_conditions
from sequencer_operator.plan.refusal import Refusal, Writes, applied_claim
from support.expected import expect

START = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize(
    ("name", "found", "reported"),
    [
        # One letter per second.
        ("Ready", "TTFTFTTTTT", "TTFFFFFFTT"),
        ("Available", "TTFTTFFFFF", "TTTTTTTTFF"),
        # Members that have just started have no leader yet.
        ("QuorumLost", "FTFT", "FFFF"),
        ("QuorumLost", "FTTTTF", "FFFFTF"),
    ],
)
def test_what_is_found_for_a_moment_is_not_reported(name: str, found: str, reported: str) -> None:
    conditions: list[Condition] = []
    held: dict[str, datetime] = {}
    told = ""
    for second, letter in enumerate(found):
        now = START + timedelta(seconds=second)
        after = merge_conditions(conditions, [Claim(name, letter == "T", "Word", "")], 1, now.isoformat())
        conditions, held = hold_back(conditions, after, held, now)
        told += conditions[0].status[0]
    assert told == reported


@pytest.mark.parametrize(
    ("said", "word"),
    [
        pytest.param('violates PodSecurity "baseline:latest"', "PodSecurity", id="pod security"),
        pytest.param("exceeded quota: compute", "QuotaExceeded", id="quota"),
        pytest.param(
            'User "system:serviceaccount:a:b" cannot create resource "pods"', "MissingRight", id="right"
        ),
        pytest.param(
            'failed calling webhook "x.example.com": connection refused', "WebhookFailed", id="failed webhook"
        ),
        pytest.param(
            'admission webhook "x.example.com" denied the request: no', "DeniedByWebhook", id="denied"
        ),
        pytest.param("something new", "Forbidden", id="other"),
    ],
)
def test_a_refusal_says_what_to_do(said: str, word: str) -> None:
    refusal = Refusal(kind="Service", name="main", said=said, reason="Forbidden", times=2)
    claim = applied_claim(Writes(refusal=refusal), [], "trading")
    assert (claim.holds, claim.reason) == (False, word)
    assert said in claim.message
    expect(claim.message)


def test_an_operator_that_has_just_started_repeats_what_was_told() -> None:
    told = merge_conditions([], [Claim("ChangesApplied", False, "Invalid", "a name")], 1, START.isoformat())
    claim = applied_claim(Writes(are_known=False), told, "trading")
    assert (claim.holds, claim.reason, claim.message) == (False, "Invalid", "a name")
