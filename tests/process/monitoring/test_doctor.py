"""`sequencer doctor` finds real faults of real nodes, and its advice removes them.

Processes, loopback sockets, certificates and stores are real; only one clock is shifted. Each test uses one cluster for
several faults, one after the other.
"""

import json
import re
import shlex
import socket
import time
from dataclasses import replace
from pathlib import Path
from uuid import uuid4

import msgspec
from sequencer.admin import Connection
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.environment import Clock, Environment
from sequencer.monitoring import Check, Thresholds, Verdict, diagnose
from sequencer.node.config import Limits
from sequencer.replay import ClusterLog
from support.expected import expect
from support.processes.archiver import CopyProcess
from support.processes.cluster import Cluster, change_limits, frozen
from support.processes.dev_cluster import wait_for
from support.processes.secure_cluster import Certificates, SecureCluster
from support.processes.services import Asker, ReplicaProcess

PATIENT = Thresholds(sync_mean_s=60, sync_longest_s=60)
"""The disk of a busy test host is no subject of these tests."""


class FastClock(Clock):
    def time(self):
        return time.time() + 600


def connection_to(cluster, **fields):
    return Connection(admin_endpoints=[config.admin for config in cluster.configs.values()], **fields)


def findings(connection, *codes, **settings):
    """Wait until exactly these findings need attention, and return them."""
    last = []

    def look():
        found = diagnose(connection, **{"thresholds": PATIENT} | settings)
        last[:] = [one for one in found.findings if not one.verdict.holds]
        return True if [one.code for one in last] == list(codes) else None

    try:
        wait_for(look, f"the findings {codes}")
    except BaseException as error:
        error.add_note("\n".join(map(str, last)))
        raise
    return last


def test_faults_of_members_clocks_and_disks(tmp_path, capsys, monkeypatch):
    with Cluster(tmp_path, version=1) as cluster:
        connection = connection_to(cluster)
        nodes = ["--node", ",".join(connection.admin_endpoints)]
        findings(connection)
        assert run(["doctor", *nodes, "--check", "versions"]) == ExitCode.OK
        (advised,) = re.findall(r"`sequencer (finalize.*?)`", capsys.readouterr().out)
        assert run(shlex.split(advised)) == ExitCode.OK
        assert "not_finalized" not in {one.code for one in diagnose(connection).findings}

        (clock,) = findings(connection, "host_clock", environment=Environment(clock=FastClock()))
        expect(clock.text)
        assert "10 min" in clock.text
        findings(replace(connection, cluster=str(uuid4())), "other_cluster", "no_status")
        findings(Connection(admin_endpoints=[cluster.addresses[1]]), "wrong_address", "no_status")
        with_tls = replace(connection, tls=str(Certificates(tmp_path / "certificates").write("desk")))
        findings(with_tls, "tls_fails", "no_status")
        log_only = Connection(addresses=list(cluster.addresses.values()), cluster=cluster.name)
        findings(log_only, "no_admin_endpoint", "no_status")

        first, second = sorted(cluster.configs.keys() - {cluster.leader()})
        with frozen(cluster, first):
            down, unchecked = findings(connection, "member_down", "no_status", timeout_s=1)
        assert f"node {first}" in down.text and cluster.addresses[first] in down.text
        assert set(unchecked.checks) >= {Check.CERTIFICATES, Check.VERSIONS, Check.CLOCKS, Check.DISKS}

        cluster.kill(first, second)
        findings(connection, "no_majority", "no_status", "no_leader_status")
        capsys.readouterr()
        assert run(["doctor", *nodes, "-o", "json"]) == ExitCode.FAILED
        printed = json.loads(capsys.readouterr().out)
        assert (printed["is_healthy"], printed["checks"]["connection"]) == (False, "failed")
        # A command that reads up to the end of the log needs a leader, and leads to `doctor` without one.
        monkeypatch.setitem(ClusterLog.__init__.__kwdefaults__, "timeout_s", 0.2)
        assert run(["subscribe", "--no-follow", *nodes]) == ExitCode.UNAVAILABLE
        (advised,) = re.findall("`sequencer (doctor.*?)`", capsys.readouterr().err)
        assert "--node" in shlex.split(advised)
        monkeypatch.undo()

        change_limits(cluster, first, reserve_bytes=1 << 60)
        cluster.start(first, second)
        (low,) = findings(connection, "disk_low")
        assert f"node {first}" in low.text
        assert cluster.status(second).disk.syncs.count > 0


def test_faults_of_services_and_stores(tmp_path):
    url = (tmp_path / "store").as_uri()
    with Cluster(tmp_path, limits=Limits(reserve_bytes=0, retain_bytes=64 << 10)) as cluster:
        connection = connection_to(cluster, stores=[url])
        findings(connection, "store_unreadable")
        (tmp_path / "store").mkdir()
        findings(connection, "store_empty")
        archiver = CopyProcess(cluster, None, url=url)
        try:
            findings(connection)
        finally:
            archiver.stop()
        findings(replace(connection, stores=()), "no_store_named")

        with ReplicaProcess(cluster, "echo", 1) as replica:
            replica.wait_until_ready()
            strict = msgspec.structs.replace(PATIENT, store_lag_s=0)
            findings(connection, "store_lags", thresholds=strict)
            replica.kill()
            (down,) = findings(connection, "service_down", checks=[Check.SERVICES])
            assert "sequencer service run" in down.advice
            replica.again()
            findings(connection, checks=[Check.SERVICES])

            asker = Asker(cluster, "echo")
            asker.begin()
            asker.ask(2000)
            asker.until_answered()
        # The stopped archive and the service both hold the log; the advice names one after the other.
        options = f" --node {','.join(connection.admin_endpoints)}"
        for advised in ("backup release-hold", "service delete"):
            (held,) = findings(connection, "trim_held", checks=[Check.DISKS], command_options=options)
            assert run(shlex.split(re.findall(f"`sequencer ({advised}.*?)`", held.advice)[0])) == ExitCode.OK
        findings(connection, checks=[Check.DISKS, Check.SERVICES])

        (tmp_path / "store" / "clusters" / cluster.name).rename(
            tmp_path / "store" / "clusters" / str(uuid4())
        )
        findings(connection, "store_of_other_cluster", checks=[Check.STORES])


def test_faults_of_certificates(tmp_path):
    with SecureCluster(tmp_path, "[identities.desk]\npublish = 'all'") as cluster:
        write = cluster.certificates.write
        connection = connection_to(cluster, tls=write("operator", name="own"))
        findings(connection)
        findings(replace(connection, tls=""), "admin_refuses", "no_status")
        (refused, _) = findings(replace(connection, tls=write("desk")), "admin_refuses", "no_status")
        assert "`monitor`" in refused.advice
        findings(
            replace(connection, tls=Certificates(tmp_path / "other").write("operator")),
            "tls_fails",
            "no_status",
        )
        write("operator", name="own", age_days=2)
        (own, _) = findings(connection, "own_certificate_invalid", "no_status")
        expect(own.text)
        write("operator", name="own")

        write("members", cluster.rules, name="2", age_days=0.9)
        (expiring,) = findings(connection, "certificate_expires")
        assert "node 2" in expiring.text and "2 h" in expiring.text
        cluster.renew(2)
        Path(cluster.certificates.directory, "3", "access.toml").write_text("no TOML")
        findings(connection, "reload_fails")
        cluster.renew(3)
        findings(connection)


def test_hosts_that_never_answer_end_the_check():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        found = diagnose(
            Connection(admin_endpoints=[address], addresses=[address], cluster=uuid4()), timeout_s=0.2
        )
    assert [one.code for one in found.findings] == ["unreachable", "no_status"]
    assert set(found.checks.values()) == {Verdict.FAILED, Verdict.UNKNOWN}
