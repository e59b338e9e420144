"""A single store is damaged before an automatic trim, and after it.

Everything is real. Checked: the archiver repairs the first damage. The second one fails `doctor` until its advice was
followed, and a restore then has the right books.
"""

import json
import re

from support.logs.stored import damage
from support.processes.site import Site


def failures(site):
    """Return the advice of each check of the stores that fails, by its code."""
    done = site.run("sequencer doctor -o json")
    found = json.loads(done.stdout)["findings"]
    return {one["code"]: one["advice"] for one in found if one["verdict"] == "failed"}


def test_damage_is_repaired_before_a_trim_and_fails_doctor_after_it(tmp_path):
    with Site(tmp_path) as site:
        del site.variables["SEQUENCER_STORE_KEY"]
        site.found(1)
        site.start_programs(["archiver", "replica"])
        site.wait_until_stored(position := site.deposit(500))
        site.wait_until_stored(site.deposit(20))
        (part,) = (
            one
            for one in tmp_path.glob("store/clusters/*/log/*.frames")
            if int(one.name[:20]) <= position < int(one.name[21:41])
        )
        intact = part.read_bytes()
        damage(part)
        site.trim(position)
        assert part.read_bytes() == intact
        assert site.run("sequencer backup verify").returncode == 0 and not failures(site)

        damage(part)
        assert site.run("sequencer backup verify --repair").returncode == 1
        advice = failures(site)["store_damaged"]
        site.wait_for_page("archiver", "/v1/backup", lambda page: page["stores"][0]["damaged"])
        repair, snapshot, accept = re.findall(r"`(sequencer [^`]+)`", advice)
        assert site.run(repair).returncode == 1
        assert site.run(snapshot.replace("NAME", "accounts")).returncode == 0
        site.wait_until_stored(site.deposit(3))
        site.wait_for_page("archiver", "/v1/backup", lambda page: page["stores"][0]["is_restorable"])
        assert "store_damaged" in failures(site)
        assert (done := site.run(accept)).returncode == 0, done.stdout
        assert site.run("sequencer backup verify").returncode == 0 and not failures(site)

        # Without the snapshot, a restore needs the log that was given up.
        site.lose("archiver", "replica")
        (services,) = tmp_path.glob("store/clusters/*/services")
        hidden = services.rename(tmp_path / "hidden")
        assert "store_not_restorable" in failures(site)
        hidden.rename(services)

        site.lose("node-1")
        site.configure_cluster(1)
        site.start_members("sequencer node --config node.toml --init --restore latest")
        site.wait_for_leader()
        site.start_programs(["replica"])
        site.deposit(1)
