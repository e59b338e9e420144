"""The operator decides by the code with which a member or a replica ends, whatever its sentence says.

Input: what real commands and errors write in a pod, as the kubelet passes it on, but with another last sentence.
"""

import os
import socket
import subprocess
import sys
from uuid import uuid4

import pytest
import typer
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, FailedError
from sequencer.local.setup import config_path
from sequencer.service._divergence import changed_code_error, own_error, taken_over_error
from sequencer.state_machine import Diverged, Divergence
from sequencer_operator.plan.cluster.loss import lacks_log
from support.operator.last_words import IN_POD, MISLEADING, crashed, crashed_service, record_of
from support.operator.versions import condition
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S


def last_words(*words, **variables):
    command, variables = (
        [sys.executable, "-m", "sequencer.cli", *map(str, words)],
        variables | IN_POD,
    )
    done = subprocess.run(
        command, env=os.environ | variables, capture_output=True, text=True, timeout=WAIT_S, check=False
    )
    return done.stderr.splitlines()


@pytest.mark.parametrize("form", ["text", "json"])
def test_only_a_member_without_a_log_counts_as_lost(tmp_path, form):
    # Without a start, the members have their configuration and no data.
    Cluster(tmp_path)
    *records, _ = last_words("node", "--config", config_path(tmp_path, 1), SEQUENCER_LOG_FORMAT=form)
    assert lacks_log(crashed(*records, "Other words."))
    other = [one.replace("not_formatted", "storage") for one in records]
    assert not lacks_log(crashed(*other, "The store contains no log."))
    assert lacks_log(crashed("The directory of a released member contains no log."))


def test_a_replica_names_its_code_and_ends_with_the_sentence_that_released_operators_read(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as node:
        place = "--connect", f"127.0.0.1:{node.getsockname()[1]}", "--cluster", uuid4(), "--state", tmp_path
        pod = crashed(
            *last_words("service", "run", "sequencer.service.echo:Echo", "--client-schema", 7, *place)
        )
    assert pod.trouble_code == "unhandled_client_schema"
    assert pod.last_error.startswith("No state machine handles")


def last_words_of_door(folder):
    with socket.create_server(("127.0.0.1", 0)) as node:
        place = "--connect", f"127.0.0.1:{node.getsockname()[1]}", "--cluster", uuid4(), "--state", folder
        words = "gateway", "run", "crashing:Door", "--group", "door", "--name", "east", *place
        return "\n".join(last_words(*words, PYTHONPATH=str(folder)))


@pytest.mark.parametrize("depth", [0, 40])
def test_a_crash_names_class_and_line_but_no_value(tmp_path, depth):
    calls = "".join(f"def f{at}(): f{at + 1}()\n" for at in range(depth))
    (tmp_path / "crashing.py").write_text(
        "from sequencer.gateway import Gateway\n"
        "def fail(): raise LookupError('no «account»\\n' + 'marked'.upper())\n"
        f"{calls}f{depth} = fail\n"
        "class Door(Gateway):\n"
        "    def __init__(self, config=None): f0()\n"
    )
    written = last_words_of_door(tmp_path)
    # The kubelet keeps only the end.
    pod = crashed(written[-2048:])
    assert "MARKED" in written and "MARKED" not in repr(pod)
    assert "LookupError in crashing.py, line 2" in pod.trouble
    # An image of release 0.4.0 ends with the text.
    released = crashed(written.rpartition("\n")[0][-2048:])
    assert "MARKED" not in repr(released) and "LookupError: «…»" in released.trouble


@pytest.mark.parametrize(
    ("ending", "name"),
    [
        ("raise ExceptionGroup('tasks', [KeyError(value)])", "ExceptionGroup"),
        ("sys.exit(value)", "SystemExit"),
        ("print(value, file=sys.stderr); sys.exit(1)", "SystemExit"),
    ],
)
def test_an_end_without_a_plain_traceback_also_names_its_line_but_no_value(tmp_path, ending, name):
    (tmp_path / "crashing.py").write_text(
        "import sys\n"
        "from sequencer.gateway import Gateway\n"
        "class Door(Gateway):\n"
        f"    def __init__(self, value='marked'.upper()): {ending}\n"
    )
    written = last_words_of_door(tmp_path)
    pod = crashed(written[-2048:])
    assert "MARKED" in written and "MARKED" not in repr(pod)
    assert f"{name} in crashing.py, line 4" in pod.trouble


@pytest.mark.parametrize(
    ("error", "code", "last"),
    [
        (FailedError("The key «MARKED» is wrong."), "failed", "The key «…» is wrong."),
        (KeyError("MARKED"), "failed", "The process has failed with KeyError in last_words.py"),
        (typer.Exit(ExitCode.DIFFERENT), "failed", "The replay has found a difference."),
        (SystemExit("MARKED"), "", "The process has failed with SystemExit in last_words.py"),
        (KeyboardInterrupt(), "", "The process has ended abruptly"),
    ],
)
def test_the_status_of_a_pod_gets_no_line_of_the_log(tmp_path, monkeypatch, error, code, last):
    (file := tmp_path / "termination-log").touch()
    monkeypatch.setattr("sequencer.cli.last_words._TERMINATION_MESSAGE", file)
    record_of(error)
    pod = crashed(message := file.read_text())
    assert "MARKED" not in message
    assert pod.trouble_code == code and pod.last_error.startswith(last)


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (ConfigError("The account MARKED is unknown.", path="account"), "config"),
        (FileNotFoundError(2, "No such file", "receipts/MARKED"), "failed"),
        (UnicodeEncodeError("utf-8", "MARKED\udc80", 6, 7, "surrogate"), "failed"),
    ],
)
def test_an_error_that_the_users_code_raises_loses_its_text(tmp_path, monkeypatch, error, code):
    (file := tmp_path / "termination-log").touch()
    monkeypatch.setattr("sequencer.cli.last_words._TERMINATION_MESSAGE", file)
    record_of(error, "bank")
    pod = crashed(message := file.read_text())
    assert "MARKED" not in message
    assert pod.trouble_code == code and f"has failed with {type(error).__name__}" in pod.last_error


@pytest.mark.parametrize(
    ("error", "reason"),
    [(own_error, "Diverged"), (changed_code_error, "CodeDiffers"), (taken_over_error, "ReplicasNotReady")],
)
def test_the_code_of_a_difference_selects_the_reason(error, reason):
    record = record_of(error(Divergence(1, 1, 80, 0, Diverged.DIGEST, 1, 2)))
    assert condition(crashed_service(record, MISLEADING), "Ready").reason == reason


def test_a_fault_in_code_selects_no_advice_by_its_words():
    facts = crashed_service(record_of(ValueError()), MISLEADING)
    assert condition(facts, "Ready").reason == "ReplicasNotReady"
