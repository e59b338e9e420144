"""Selection and layout of the cluster for the end-to-end tests, without creating one.

Input: fake providers, layouts, and the pinned versions in the repository. The clusters themselves are tested by using
them.
"""

import itertools
import os
import subprocess
import time
from collections.abc import Callable
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from e2e.bring_up import bring_up
from e2e.cluster import ClusterError, LackError, conda_forge, programs, until
from e2e.cluster.cache import key_of, locked, mark_used
from e2e.cluster.local import LocalProvider, processes
from e2e.cluster.local.layout import CLUSTERS_MAX, NODES_MAX, SERVICE_CIDR, Layout
from e2e.cluster.provider import KubeNode, choose
from e2e.images import Image


class Given:
    """A provider without the given prerequisites."""

    def __init__(self, name: str, *lacks: str) -> None:
        self.name = name
        self._lacks = list(lacks)

    def lacks(self) -> list[str]:
        return self._lacks

    def prepare(self, say: Callable[[str], None]) -> None:
        """Build until `say` raises an error; reaching the time limit means that it did not."""

        def is_built() -> bool:
            say("building")
            return False

        until("The build is stopped", is_built, limit_s=15, look="")

    def up(self, nodes: int, say: Callable[[str], None]) -> Path:
        raise NotImplementedError

    def kubeconfig(self) -> Path | None:
        return None

    def down(self) -> None:
        raise NotImplementedError

    def nodes(self) -> list[KubeNode]:
        return []

    def load(self, archive: Path) -> None:
        raise NotImplementedError

    def kill_node(self, node: int) -> None:
        raise NotImplementedError

    def start_node(self, node: int) -> None:
        raise NotImplementedError

    def replace_node(self, node: int, *, is_renamed: bool = False) -> None:
        raise NotImplementedError

    def cut(self, node: int) -> None:
        raise NotImplementedError

    def heal(self, node: int) -> None:
        raise NotImplementedError


@pytest.fixture(autouse=True)
def no_wish(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("E2E_PROVIDER", raising=False)


def test_the_first_that_can_run_is_chosen() -> None:
    providers = [Given("kind", "No Docker."), Given("local"), Given("existing")]
    assert choose(list(providers)).name == "local"


def test_the_one_asked_for_is_chosen_or_says_what_it_lacks(monkeypatch: pytest.MonkeyPatch) -> None:
    providers = [Given("kind", "No Docker."), Given("local")]
    with pytest.raises(LackError, match=r"`kind` cannot run: No Docker\."):
        choose(list(providers), "kind")
    monkeypatch.setenv("E2E_PROVIDER", "kind")
    with pytest.raises(LackError, match=r"No Docker\."):
        choose(list(providers))
    with pytest.raises(ClusterError, match=r"Unknown provider `minikube`\. Choose one of kind, local\."):
        choose(list(providers), "minikube")


def test_where_none_can_run_each_says_why_and_what_else_there_is() -> None:
    with pytest.raises(LackError) as caught:
        choose([Given("kind", "No Docker."), Given("local", "No root.", "No Go.")])
    text = str(caught.value)
    assert (
        "`kind` cannot run: No Docker." in text
        and "`local` cannot run: No root. No Go." in text
        and "`sequencer dev`" in text
    )


def test_nobody_waits_for_kubernetes_to_hear_that_an_image_cannot_be_built() -> None:
    with pytest.raises(ClusterError, match="Unknown image `unknown`"):
        bring_up(Given("patient"), [Image("unknown", "Dockerfile", ".")], lambda text: None)


def test_addresses_of_clusters_never_overlap(tmp_path: Path) -> None:
    layouts = [Layout(f"c{number}", number, tmp_path) for number in range(CLUSTERS_MAX)]
    ranges = [ip_network(layout.pod_cidr) for layout in layouts]
    ranges += [ip_network(f"{layout.api_address}/24", strict=False) for layout in layouts]
    ranges.append(ip_network(SERVICE_CIDR))
    assert not any(one.overlaps(other) for one, other in itertools.combinations(ranges, 2))


def test_addresses_within_a_cluster_differ(tmp_path: Path) -> None:
    layout = Layout("c", 3, tmp_path)
    nodes = range(1, NODES_MAX + 1)
    addresses = [layout.host_address, layout.api_address, *map(layout.node_address, nodes)]
    assert len(set(addresses)) == len(addresses)
    assert {ip_network(f"{address}/24", strict=False) for address in addresses} == {
        ip_network("10.77.3.0/24")
    }
    pods = ip_network(layout.pod_cidr)
    assert all(ip_address(layout.node_pod_cidr(node).removesuffix("/24")) in pods for node in nodes)


@pytest.mark.parametrize("name", ["", "A", "a/b", "-a", "a" * 32, ".."])
def test_a_name_that_is_no_path_and_no_group_is_refused(name: str) -> None:
    with pytest.raises(ClusterError, match="is not a valid cluster name"):
        LocalProvider(name)


def test_every_program_is_pinned() -> None:
    assert conda_forge.PACKAGES.keys() == programs.PACKAGES.keys()
    assert len({programs.path_of(name) for name in programs.PACKAGES}) == len(programs.PACKAGES)
    assert all(programs.pinned_version(module).startswith("v") for module in programs.VERSIONS.values())
    with pytest.raises(ClusterError, match="does not require example"):
        programs.pinned_version("example.com/none")


def test_programs_of_other_pins_are_kept_apart(tmp_path: Path) -> None:
    first, second = tmp_path / "a", tmp_path / "b"
    first.write_text("v1")
    second.write_text("v2")
    assert key_of(first) != key_of(second)
    assert key_of("ab", "c") != key_of("a", "bc")


def test_a_command_that_ends_during_the_search_is_not_taken_for_its_host(tmp_path, monkeypatch) -> None:
    marked, find = os.environ | processes.marks(tmp_path, "node1"), processes.find
    with (
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, env=marked) as command,
        subprocess.Popen(["cat"], stdin=subprocess.PIPE, env=marked) as host,
    ):

        def find_and_end(state, machine):
            until("both run", lambda: len(find(state, machine)) == 2, limit_s=30, look="")
            found = find(state, machine)
            command.communicate()
            return found

        monkeypatch.setattr(processes, "find", find_and_end)
        assert processes.roots(tmp_path, "node1") == [host.pid]


def test_a_lock_is_had_once(tmp_path: Path) -> None:
    with locked(tmp_path / "lock") as first, locked(tmp_path / "lock", wait=False) as second:
        assert first and not second
    with locked(tmp_path / "lock", wait=False) as again:
        assert again


def test_what_was_not_used_for_days_goes_and_what_others_use_stays(tmp_path: Path) -> None:
    made = {name: tmp_path / name for name in ("node-1", "node-2", "node-3", "base-1")}
    for name, path in made.items():
        path.mkdir() if name == "node-2" else path.touch()
        age_days = 1 if name == "node-3" else 10
        os.utime(path, (0, time.time() - age_days * 86_400))
    mark_used(made["node-1"], "node-*")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["base-1", "node-1", "node-3"]
