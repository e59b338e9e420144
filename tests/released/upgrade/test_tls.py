"""A cluster of the latest release changes to this build and to TLS under load, while one member is down."""

from pathlib import Path

import msgspec
from released.build import CURRENT, Build
from released.mixed_cluster import MixedCluster, run_command
from sequencer.admin.endpoint import AdminClient
from sequencer.errors import RefusedError
from support.processes.dev_cluster import wait_for
from support.processes.load import Load
from support.processes.secure_cluster import Certificates

TOKEN = 32 * "t"


class WithToken(MixedCluster):
    """Members with an admin token, as in Kubernetes."""

    def admin(self, node: int) -> AdminClient:
        """Return a client without TLS."""
        return AdminClient(self.configs[node].admin, token=TOKEN)


def test_members_switch_first_and_programs_when_the_administrator_says_so(
    tmp_path: Path, released: Build, monkeypatch
) -> None:
    certificates = Certificates(tmp_path / "tls")
    directory = certificates.write("members", "plain_members = [1, 2, 3]\nplain_programs = true")
    (tmp_path / "token").write_text(TOKEN)
    cluster = WithToken(tmp_path, dict.fromkeys((1, 2, 3), released))
    for config in list(cluster.configs.values()):
        cluster.configure(msgspec.structs.replace(config, admin_token_file=str(tmp_path / "token")))

    def allow(rules: str) -> None:
        certificates.write("members", rules)
        for node in (1, 2):
            cluster.wait_for_certificates(node, certificates.digest)

    def requires_tls(node: int) -> bool:
        try:
            cluster.status(node)
        except RefusedError as error:
            return error.kind == "not_authorized"
        return False

    def has_plain_members(count: int) -> bool | None:
        found = [
            status.tls.plain_members for node in (1, 2) if (status := cluster.status(node)) and status.tls
        ]
        return found == [count, count] or None

    publish = ("publish", "old", *cluster.access)
    with cluster:
        cluster.wait_until_all_agree()
        with Load(cluster, rate_per_s=100) as load:
            monkeypatch.setenv("SEQUENCER_NODE_TLS_DIR", directory)
            cluster.replace(2, released)
            cluster.wait_until_caught_up(2)
            cluster.replace(1, CURRENT)
            cluster.wait_until_caught_up(1)
            cluster.kill(3)
            allow("plain_members = [3]\nplain_programs = true")
            with monkeypatch.context() as without_tls:
                without_tls.delenv("SEQUENCER_NODE_TLS_DIR")
                cluster.start(3)
            cluster.wait_until_caught_up(3)
            wait_for(lambda: has_plain_members(1), "only the old member without TLS")
            allow("plain_programs = true")
            wait_for(lambda: has_plain_members(0), "the exclusion of the old member")
            cluster.replace(3, CURRENT)
            cluster.wait_until_caught_up(3)
            load.finish("switch to TLS")
        cluster.start(1, 2, 3)
        cluster.wait_until_all_agree()
        assert run_command(released, publish).returncode == 0
        certificates.write("members", "[identities]")
        wait_for(lambda: all(map(requires_tls, cluster.configs)), "the new rules on all members")
        assert "requires TLS" in run_command(released, publish).stderr
