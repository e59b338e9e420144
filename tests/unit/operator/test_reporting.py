"""The status that the operator writes replaces the previous one, although it is sent as a merge patch."""

from sequencer_operator.apply.reporting import _replacing
from support.fakes.kubernetes_api import merged


def test_fields_are_removed_at_every_depth() -> None:
    before = {"leader": 1, "tls": {"identities": {"desk": "a", "audit": "b"}}}
    after = {"tls": {"identities": {"desk": "c"}}}
    assert merged({"status": before}, {"status": _replacing(before, after)}) == {"status": after}
