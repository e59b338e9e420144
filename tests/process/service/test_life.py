"""The steps, the oracle and the properties of `make life`, with real nodes, replicas, forks and installed packages.

Input: one history, in which version 2 has another release of a package, so that only its own process computes what it
does. Checked: all properties of docs/internals/life.md.
"""

from life.history import History
from life.process_ground import ProcessGround
from life.steps import Setting, parse
from life.story import Story
from support.processes.cluster import Cluster

STEPS = (
    *("traffic", "traffic:timer", "deploy:dependency", "promote:insist", "traffic", "query"),
    *("rollback:insist", "traffic", "retire", "deploy:wrong state", "promote:insist", "abort"),
    *("deploy:halting", "promote:insist", "retire", "traffic:poison", "traffic"),
    *("deploy:corrected", "promote:insist", "query", "recreate"),
)


def test_a_service_lives_through_a_changed_dependency_a_rollback_and_a_halt(tmp_path):
    with (
        Cluster(tmp_path / "nodes") as cluster,
        ProcessGround(Setting(seed=1, replicas=1), tmp_path, Story(), cluster) as ground,
    ):
        history = History(ground)
        history.play([parse(word, dice) for dice, word in enumerate(STEPS)])
        assert [change.switch.release.version for change in history.log.books().changes] == [2, 1, 4, 5]
