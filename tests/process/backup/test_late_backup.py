"""A backup that begins after a trim has the log of a service from its registration on, but not from position 0.

Everything is real. Checked: a replica with an empty disk needs no snapshot, in the cluster and in a restored one.
"""

from support.processes.site import Site


def test_a_replica_starts_from_its_registration_in_the_store(tmp_path):
    with Site(tmp_path) as site:
        site.found(1)
        site.trim(0)
        site.start_programs(["replica"])
        position = site.deposit(500)
        site.start_programs(["archiver"])
        site.trim(position)
        site.lose("replica")
        site.start_programs(["replica"])
        site.wait_until_stored(site.deposit(20))
        site.wait_for_page("archiver", "/v1/backup", lambda page: page["stores"][0]["is_restorable"])
        assert site.run("sequencer backup list -o json").stdout.strip() == "[]"

        site.lose("archiver", "replica", "node-1")
        site.configure_cluster(1)
        site.start_members("sequencer node --config node.toml --init --restore latest")
        site.wait_for_leader()
        site.start_programs(["replica"])
        site.deposit(1)
