"""What publishers and readers learn when a restored cluster answers at the addresses of its ancestor.

Real: the nodes and the clients. The founders' state comes straight from the old log, without its last message.
"""

from uuid import uuid4

import msgspec
import pytest
from sequencer._native import CoreState
from sequencer.client.blocking import Client
from sequencer.errors import RejectedError, SessionLostError, SubscriptionEndedError
from sequencer.local.cluster import config_path
from sequencer.node.config_file import read_config
from sequencer.node.native import init_restored_node
from support.expected import expect_error
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S


@pytest.mark.parametrize(("is_finalized", "kind"), [(True, "restored"), (False, "wrong_cluster")])
def test_clients_of_the_ancestor_end_with_an_error(tmp_path, is_finalized, kind):
    with Cluster(tmp_path, nodes=1 if is_finalized else 3, version=1) as cluster:
        addresses, ancestor, state = list(cluster.addresses.values()), cluster.name, CoreState()
        admin = cluster.admin(cluster.leader())
        if is_finalized:
            cluster.wait_until_all_agree()
            admin.send("POST", "/v1/finalize", {})
        with Client(addresses, cluster=ancestor) as client:
            session = client.open_session("writer", idle_timeout_s=600)
            session.publish(b"stored")
            with client.subscribe_batches(live=False, at="leader") as batches:
                for batch in batches:
                    state.follow(batch.bytes)
            lost = session.publish(b"acknowledged and lost")
            with client.subscribe(lost) as frames:
                cursor = next(frames).end
                cluster.kill(*cluster.configs)

                start, successor = CoreState.restored_start(cursor), uuid4()
                snapshot = state.restored_at(start, is_copy=False, ancestor=ancestor)
                for node, config in cluster.configs.items():
                    cluster.configure(
                        msgspec.structs.replace(config, cluster=successor, directory=f"new-{node}")
                    )
                    init_restored_node(read_config(config_path(tmp_path, node)), snapshot)
                cluster.start(*cluster.configs)

                with expect_error(SessionLostError) as ended:
                    session.publish_nowait(b"next").result(WAIT_S)
                with pytest.raises(RejectedError) as refused:
                    list(frames)
                assert (ended.value.kind, refused.value.kind) == (kind, kind)

        if is_finalized:
            with Client(addresses, cluster=str(successor)) as client:
                for position, expected in [
                    (cursor, ("restored", state.position)),
                    (state.position, ("trimmed", start)),
                ]:
                    with client.subscribe(position) as frames, pytest.raises(SubscriptionEndedError) as told:
                        next(frames)
                    assert (told.value.reason, told.value.position) == expected
            (restore,) = cluster.admin(cluster.leader()).status().retention.restores
            assert (restore.ancestor, restore.position, restore.mode) == (
                ancestor,
                state.position,
                "replacement",
            )
