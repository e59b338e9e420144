"""Refusals of the cluster and its nodes become exceptions.

Input: refusals in the format of the native client. Output: exceptions whose class tells what the caller may do.
"""

import json
import logging

import pytest
from sequencer._native import encode_version
from sequencer.client.messages import addressing
from sequencer.client.refusals import ConnectionErrors, refusal_error
from sequencer.errors import (
    BackpressureError,
    LogFullError,
    NotAuthorizedError,
    NotLeaderError,
    RejectedError,
    SequencerError,
    TooLargeError,
    UnavailableError,
)
from support.expected import expect, expect_error


@pytest.mark.parametrize(
    ("kind", "is_retryable", "facts", "expected"),
    [
        ("not_leader", True, {"leader": 2}, NotLeaderError),
        ("handing_over", True, {"target": 3}, NotLeaderError),
        ("log_full", True, {}, LogFullError),
        ("backpressure", True, {}, BackpressureError),
        ("too_large", False, {"bytes": 9, "limit_bytes": 8}, TooLargeError),
        ("something_new", True, {}, UnavailableError),
        ("something_new", False, {"field": "x"}, RejectedError),
    ],
)
def test_the_class_says_what_to_do(
    kind: str, is_retryable: bool, facts: dict[str, object], expected: type[SequencerError]
) -> None:
    error = refusal_error((kind, "It was refused.", is_retryable, json.dumps(facts).encode()))
    assert type(error) is expected
    assert str(error).startswith("It was refused. (")


def test_facts_become_attributes() -> None:
    moved = refusal_error(("handing_over", "It hands over", True, b'{"target":3}'))
    assert isinstance(moved, NotLeaderError) and moved.leader == 3
    large = refusal_error(("too_large", "Too large", False, b'{"bytes":9,"limit_bytes":8}'))
    assert isinstance(large, TooLargeError)
    assert (large.payload_bytes, large.payload_bytes_max) == (9, 8)
    other = refusal_error(("unknown_schema", "No such schema", False, b'{"schema":7}'))
    assert isinstance(other, RejectedError)
    assert (other.kind, dict(other.facts)) == ("unknown_schema", {"schema": 7})
    assert "--client-schema 7" in str(other) and "spec.clientSchemas" in str(other)
    expect(other, numbers=True)
    forgotten = refusal_error(
        ("unknown_schema", "No version 0", False, b'{"schema":7,"version":0,"newest":2}')
    )
    assert "schema_version=2" in str(forgotten)


def test_a_refusal_lasts_only_if_every_node_agrees() -> None:
    troubles = ConnectionErrors(["a:1", "b:1"])
    troubles.note("a:1", "not_authorized", "it does not know us")
    assert troubles.lasting() is None, "the other may answer yet"
    troubles.note("b:1", "not_reached", "it cannot be reached")
    assert troubles.lasting() is None, "it may be being restarted"
    troubles.note("b:1", "not_authorized", "it does not know us either")
    assert isinstance(troubles.lasting(), NotAuthorizedError)
    troubles.connected("b:1")
    assert troubles.lasting() is None
    assert "it does not know us" in troubles.describe()


def test_what_belongs_to_a_change_of_leader_is_no_trouble() -> None:
    troubles = ConnectionErrors(["a:1"])
    troubles.note("a:1", "redirected", "another node leads")
    assert "another node leads" not in troubles.describe()
    expect(troubles.describe())
    troubles.note("a:1", "wrong_cluster", "it belongs to another cluster")
    lasting = troubles.lasting()
    assert lasting is not None and lasting.kind == "wrong_cluster"


def test_what_is_tried_again_is_told_once(caplog: pytest.LogCaptureFixture) -> None:
    troubles = ConnectionErrors(["a:1"])
    with caplog.at_level(logging.INFO, logger="sequencer.client"):
        for _ in range(3):
            troubles.note("a:1", "not_reached", "it cannot be reached")
        troubles.note("a:1", "closed", "it closed the connection")
        troubles.connected("a:1")
        troubles.note("a:1", "closed", "it closed the connection")
    assert [record.getMessage() for record in caplog.records] == [
        "a:1: it cannot be reached",
        "a:1: it closed the connection",
        "a:1: it closed the connection",
    ]


@pytest.mark.parametrize(("code", "runner"), [(15, 15), (12, 15)])
def test_a_refused_query_names_the_version_whose_replicas_are_missing(code, runner):
    text = f"no replica of service 7 with version {encode_version(code, runner)} is connected"
    with expect_error(RejectedError, numbers=True), addressing(7):
        raise RejectedError(text, kind="no_replica")
