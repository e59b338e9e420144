"""One mistake has one code in all commands, and its advice works from where the user stands."""

import json
import re
import shlex

import pytest
from support.processes.dev_cluster import running, sequencer


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running(tmp_path_factory.mktemp("codes") / "cluster", "--nodes", "1") as found:
        assert found.run("publish", "hello").returncode == 0
        yield found


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("service status nope", "no_such_service"),
        ("service snapshot nope", "no_such_service"),
        ("service history nope", "no_such_service"),
        ("reader status nope", "no_such_reader"),
        ("trace 7", "no_frame"),
        ("log dump --from 7", "no_frame"),
    ],
)
def test_a_wrong_name_or_position_has_its_code(cluster, line, code):
    done = cluster.run(*line.split(), "-o", "json")
    (printed,) = (one for one in (done.stdout + done.stderr).splitlines() if one.startswith("{"))
    assert json.loads(printed)["problem"]["code"] == code


def test_the_advice_for_a_wrong_position_reads_the_same_cluster(cluster):
    (advised,) = re.findall("`sequencer ([^`]+)`", cluster.run("trace", "7").stderr)
    assert "hello" in sequencer(*shlex.split(advised)).stdout
