"""The temporary engine of `make soak-kind` reaches nothing outside, and leaves nothing on the host, however it ends."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.processes.needs import cannot_run

from e2e.cluster import until
from e2e.cluster.cache import REPOSITORY, cache_root
from e2e.cluster.local import cgroups
from e2e.cluster.local.kube_node import pause_archive
from e2e.cluster.local.layout import PAUSE_IMAGE
from e2e.own_docker import engine

pytestmark = [pytest.mark.soak, pytest.mark.online, pytest.mark.alone]

HOLDER = """
import os, sys, subprocess
from e2e.own_docker.engine import own_engine
with own_engine(lambda text: print(text, file=sys.stderr)) as own:
    subprocess.run([*own.enter, "sh", "-ec", sys.argv[1]], env=os.environ | own.variables, check=True)
    print("ready", flush=True)
    input()
"""


def traces(name):
    groups = [folder for folder, _, _ in os.walk(cgroups.TOP) if name in folder]
    return groups + list(cache_root().glob(f"engines/{name}"))


@pytest.mark.parametrize("end", ["error", "SIGINT", "SIGKILL"])
def test_the_engine_is_closed_in_and_leaves_nothing(end, monkeypatch):
    if lacks := engine.lacks():
        cannot_run(" ".join(lacks))
    monkeypatch.setenv("E2E_CLUSTER", name := f"test-{os.getpid()}-{end}")
    script = (
        f"docker load --quiet --input {pause_archive()} >&2; "
        f"for name in running frozen; do docker run --detach --name $name {PAUSE_IMAGE} >&2; done; "
        "docker pause frozen >&2; echo $(ip route show default) $(ls /proc/sys/net/ipv4/conf | grep -v veth)"
    )
    links, holder = sorted(Path("/sys/class/net").glob("docker*")), [sys.executable, "-c", HOLDER]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([*holder, script], cwd=REPOSITORY, text=True, **pipes) as process:
        network = process.stdout.readline().split()
        assert "docker0" in network
        assert not {"dev", "eth0"} & set(network)
        assert process.stdout.readline() == "ready\n"
        assert sorted(Path("/sys/class/net").glob("docker*")) == links
        init = Path("/proc", (cache_root() / "engines" / name / "pid").read_text(), "ns/pid")
        assert len(traces(name)) > 1
        if end != "error":
            process.send_signal(getattr(signal, end))
    assert process.returncode != 0
    if end == "SIGKILL":
        subprocess.run([*holder, "true"], cwd=REPOSITORY, input="\n", text=True, check=True)
    assert traces(name) == []
    until("the init has ended", lambda: not init.exists(), limit_s=60, look=f"See {init}.")
    (cache_root() / "engines" / f"{name}.lock").unlink()
