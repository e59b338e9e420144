"""Connectors lose and repeat no effect under faults, and a sink stops if a restore has lost its messages.

Real: three nodes, two instances of each connector, the targets, the archiver and the restore. Faults: kills, pauses
inside a transaction, elections, crashes of the target, lost replies to commits, and connections that hang.
CONNECTOR_SEED=N chooses another order of the faults, and CONNECTOR_TARGETS=postgres selects targets.
"""

import contextlib
import os

import pytest
from support.kafka.targets import kafka_targets
from support.readers.faults import play
from support.readers.postgres_target import postgres_targets

TARGETS = {"postgres": postgres_targets, "kafka": kafka_targets}
"""Context managers that take a directory, run a server, and give its targets. All share one cluster and its faults."""


@pytest.mark.parametrize("faults", [10, pytest.param(100, marks=pytest.mark.soak)])
def test_each_message_has_its_effect_once(tmp_path, faults):
    with contextlib.ExitStack() as stack:
        targets = []
        for name in os.environ.get("CONNECTOR_TARGETS", ",".join(TARGETS)).split(","):
            (tmp_path / name).mkdir()
            targets += stack.enter_context(TARGETS[name](tmp_path / name))
        play(tmp_path, targets, seed=int(os.environ.get("CONNECTOR_SEED", "1")), faults=faults)


@pytest.mark.soak
@pytest.mark.parametrize("pooler", ["plain", "tracking"])
def test_each_message_has_its_effect_once_through_a_distant_pooler(tmp_path, pooler):
    with postgres_targets(tmp_path, pooler, delay_s=0.025) as targets:
        play(tmp_path, targets, seed=int(os.environ.get("CONNECTOR_SEED", "1")), faults=14)
