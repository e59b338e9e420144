"""`kubectl sequencer logs`: the lines of all pods in order of time, as text for people.

Input: log files of pods, with the timestamps that Kubernetes adds. See `plugin_stage`.
"""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.kubernetes._log_lines import read_line
from support.expected import expect
from support.operator.plugin_stage import WAIT_S, PluginStage, plugin_stage

NODE = (
    "2026-05-31T14:30:0{second}.500000000Z time=2026-05-31T14:30:00.500Z level={level} node=1 from=sequencer.node "
    'message="{message}" term=4\n'
)


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[PluginStage]:
    """Serve a cluster with two members that have logged, a service and a gateway."""
    with plugin_stage(tmp_path, runs_here=True) as stage:
        stage.add_cluster()
        stage.add_service("risk", {})
        stage.add_service("websocket", {"kind": "Gateway"})
        for number in ("1", "2"):
            stage.add_pod(f"main-{number}-0", {"cluster": "main", "part": "member", "member": number})
        stage.add_pod("risk-0", {"follows": "main", "service": "risk", "part": "replica"})
        stage.add_pod("websocket-0", {"follows": "main", "service": "websocket", "part": "replica"})
        stage.add_pod("elsewhere-0", {"follows": "other", "service": "elsewhere", "part": "replica"})
        write(stage, "main-1-0", NODE.format(second=1, level="info", message="it leads"))
        write(stage, "main-1-0", NODE.format(second=4, level="warning", message="the disk is slow"))
        write(stage, "main-2-0", NODE.format(second=2, level="debug", message="it follows"))
        write(stage, "risk-0", "2026-05-31T16:30:03+02:00 Traceback (most recent call last):\n")
        json_line = '{"ts": 3, "severity": "ERROR", "msg": "no route", "to": [1, 2]}'
        write(stage, "websocket-0", f"2026-05-31T14:30:05.1Z {json_line}\n")
        yield stage


def write(stage: PluginStage, pod: str, text: str) -> None:
    """Append to the log of a pod."""
    with (stage.folder / "logs" / pod).open("a", encoding="utf-8") as file:
        file.write(text)


def test_the_lines_of_all_pods_are_in_order_of_time(stage: PluginStage) -> None:
    assert stage.lines("logs", "main") == [
        "main-1-0     2026-05-31 14:30:01.500  info     it leads term=4",
        "main-2-0     2026-05-31 14:30:02.500  debug    it follows term=4",
        "risk-0       2026-05-31 14:30:03.000           Traceback (most recent call last):",
        "main-1-0     2026-05-31 14:30:04.500  warning  the disk is slow term=4",
        "websocket-0  2026-05-31 14:30:05.100  error    no route to=[1, 2]",
    ]


def test_lines_are_selected(stage: PluginStage) -> None:
    # A line without a level may belong to an error.
    pods = [line.split()[0] for line in stage.lines("logs", "--level", "warning")]
    assert pods == ["risk-0", "main-1-0", "websocket-0"]
    assert len(stage.lines("logs", "--service", "risk", "--since", "2h")) == 1
    assert stage.calls()[-1] == ["logs", "risk-0", "--container=replica", "--timestamps", "--since=2h"]
    assert len(stage.lines("logs", "--service", "risk", "--service", "websocket")) == 2


def test_a_pod_without_a_log_does_not_hide_the_others(stage: PluginStage) -> None:
    (stage.folder / "logs" / "risk-0").unlink()
    done = stage.run("logs")
    assert (done.returncode, done.stdout.count("\n")) == (0, 4)
    expect(done.stderr)
    assert 'pod "risk-0" is waiting to start' in done.stderr
    assert "is waiting to start" in stage.refusal("logs", "--service", "risk")


def test_bad_input_is_refused(stage: PluginStage) -> None:
    expect(said := stage.refusal("logs", "--service", "books"))
    assert "risk, websocket" in said
    done = stage.run("logs", "--since", "yesterday")
    assert done.returncode == 2
    assert all(word in done.stderr for word in ("--since", "30s", "10m", "2h"))
    assert stage.run("logs", "--level", "loud").returncode == 2
    write(stage, "risk-0", "")
    (stage.folder / "logs" / "risk-0").write_text("", encoding="ascii")
    done = stage.run("logs", "--service", "risk")
    assert (done.returncode, done.stdout) == (0, "")
    expect(done.stderr, numbers=True)


def test_new_lines_and_new_pods_are_followed(stage: PluginStage) -> None:
    with stage.started("logs", "--follow") as process:
        assert process.stdout is not None
        past = [process.stdout.readline().split()[0] for _ in range(5)]
        assert sorted(past) == ["main-1-0", "main-1-0", "main-2-0", "risk-0", "websocket-0"]
        write(stage, "main-2-0", NODE.format(second=6, level="info", message="it leads"))
        assert process.stdout.readline().endswith("it leads term=4\n")
        write(stage, "risk-1", NODE.format(second=7, level="info", message="it starts"))
        stage.add_pod("risk-1", {"follows": "main", "service": "risk", "part": "replica"})
        assert process.stdout.readline().startswith("risk-1 ")
        # A lost connection is replaced, and no line is repeated.
        os.kill(int((stage.folder / "main-1-0.pid").read_text(encoding="ascii")), signal.SIGTERM)
        write(stage, "main-1-0", NODE.format(second=8, level="info", message="it follows"))
        assert process.stdout.readline().endswith("it follows term=4\n")
        process.send_signal(signal.SIGINT)
        assert process.communicate(timeout=WAIT_S) == ("", "")
        assert process.returncode == 0


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("2026-05-31T14:30:00Z plain text", "plain text"),
        ("2026-05-31T14:30:00Z", ""),
        ('2026-05-31T14:30:00Z {"a": 1}', '{"a": 1}'),
        ("2026-05-31T14:30:00Z {broken", "{broken"),
        ("2026-05-31T14:30:00Z a=1 b", "a=1 b"),
        ('2026-05-31T14:30:00Z level=info message="a \\"b\\" c" x=', 'a "b" c x='),
        ('2026-05-31T14:30:00Z level=error message=late exception="first\\nsecond"', "late\nfirst\nsecond"),
        ("no timestamp", None),
        ("2026-05-31T14:30:00 no zone", None),
    ],
)
def test_any_line_is_readable(line: str, text: str | None) -> None:
    found = read_line("pod", line)
    assert (None if found is None else found.text) == text
