"""The route that closes a cluster, so that a store can have its whole log."""

import pytest
from sequencer.errors import SequencerError
from support.stepped.backup import Backup


def test_a_closed_cluster_refuses_messages_and_its_store_gets_the_closing_frame(tmp_path):
    backup = Backup(tmp_path)
    (archiver,) = backup.start("store")
    last = backup.cluster.requester.publish(b"message")
    assert backup.cluster.status().retention.closed_at is None
    backup.post("/v1/backup/close")
    closed_at = backup.cluster.status().retention.closed_at
    assert last < closed_at
    with pytest.raises(SequencerError) as raised:
        backup.cluster.requester.publish(b"too late")
    assert raised.value.kind == "replaced"
    backup.post("/v1/backup/close")
    assert backup.cluster.status().retention.closed_at == closed_at
    backup.cluster.run_until(lambda: archiver.position > closed_at and not archiver.obstacle)
