"""One mistake has one code in all commands, and its advice works from where the user stands.

The node is real, and the commands run in this process.
"""

import json
import re
import shlex

import pytest
from sequencer.cli.exits import ExitCode
from support.processes.dev_cluster import problem_in, running, sequencer_here


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running(tmp_path_factory.mktemp("codes") / "cluster", "--nodes", "1") as found:
        assert found.ask_here("wait", "cluster") == {"ok": True, "state": "ready"}
        assert found.run_here("publish", "hello").returncode == 0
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
        ("subscribe --from 7", "no_frame"),
        ("subscribe --from 99999999 --no-follow", "beyond_log"),
        ("log dump --from 99999999", "beyond_log"),
        ("trace 99999999", "beyond_log"),
        ("trim 99999999", "beyond_log"),
        ("schema show Nope", "no_such_message"),
        ("query ledger Nope", "no_such_message"),
        ("publish --type Nope {}", "no_such_message"),
        ("schema forget nope", "no_such_program"),
        ("leader transfer", "cannot_lead"),
        ("leader transfer 9", "no_such_member"),
        ("member remove 9", "no_such_member"),
        ("finalize --to-version 2", "already_finalized"),
        ("status --token-file nope", "path_unusable"),
        ("backup status", "log_not_stored"),
        ("wait service nope --timeout 2", "no_such_service"),
        ("wait backup --timeout 2", "not_ready"),
    ],
)
def test_a_mistake_has_its_code(cluster, line, code):
    done = cluster.run_here(*line.split(), "-o", "json")
    assert problem_in(done)["code"] == code


@pytest.mark.parametrize(
    ("line", "kind"), [("leader transfer 9", "not_a_member"), ("trim 99999999", "trim_held")]
)
def test_a_refusal_with_advice_keeps_its_object_and_its_exit_code(cluster, line, kind):
    done = cluster.run_here(*line.split(), "-o", "json")
    assert (done.returncode, json.loads(done.stdout)["kind"]) == (ExitCode.REFUSED, kind)


@pytest.mark.parametrize(("line", "shown"), [("trace 7", "hello"), ("leader transfer 9", "leader")])
def test_the_advice_reads_the_same_cluster(cluster, line, shown):
    (advised,) = re.findall("`sequencer ([^`]+)`", cluster.run_here(*line.split()).stderr)
    assert shown in sequencer_here(*shlex.split(advised)).stdout
