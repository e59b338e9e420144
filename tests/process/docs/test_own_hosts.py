"""Follows docs/guides/own-hosts.md.

Real: certificates, configuration, nodes, replicas and commands. A host is a directory with a loopback address, and
`Host.systemctl` starts the command of a unit in place of systemd.
"""

import configparser
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack
from string import Template

import pytest
from sequencer.admin import Admin, Connection
from sequencer.local.setup import free_ports
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import need
from support.shown_output import Guide, blocks, run_shell

PAGE = "docs/guides/own-hosts.md"


def moved(script, root):
    """Return commands whose absolute paths lie below `root`, and whose package is the installed one."""
    script = re.sub(r"/etc/|/var/lib/|/run/|/opt/ledger", lambda found: f"{root}{found[0]}", script)
    return script.replace("/opt/sequencer", sys.prefix).replace("-R sequencer:", f"-R {os.getuid()}")


def balances(printed):
    return [int(cents) for cents in re.findall(r'"cents": (\d+)', printed)]


class Host:
    def __init__(self, root, stack):
        self.root, self.stack, self.processes = root, stack, {}
        for folder in ("etc/systemd/system", "opt", "run"):
            (root / folder).mkdir(parents=True)

    def shell(self, script, *_):
        for part in re.split(r"^(systemctl .*)$", moved(script, self.root), flags=re.MULTILINE):
            if part.startswith("systemctl "):
                self.systemctl(re.fullmatch(r"systemctl enable --now (\S+)", part)[1])
            else:
                run_shell(part, self.root)
        return ""

    def systemctl(self, name):
        unit = configparser.ConfigParser(interpolation=None)
        unit.read(self.root / f"etc/systemd/system/{name}.service")
        service = unit["Service"]
        (self.root / "var/lib" / service["StateDirectory"]).mkdir(parents=True, exist_ok=True)
        file, variables = self.root / service["EnvironmentFile"].removeprefix("-"), {}
        if file.exists() or not service["EnvironmentFile"].startswith("-"):
            variables = dict(line.split("=", 1) for line in file.read_text().splitlines())
        with (self.root / f"{name}.log").open("ab") as log:
            process = subprocess.Popen(
                shlex.split(Template(service["ExecStart"]).substitute(variables)),
                cwd=service.get("WorkingDirectory", "/"),
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        self.processes[name] = self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def turn_off(self):
        for process in self.processes.values():
            process.kill()
            process.wait()


@pytest.fixture
def hosts(tmp_path):
    with ExitStack() as stack:
        yield {number: Host(tmp_path / str(number), stack) for number in (1, 2, 3)}


def test_three_hosts_survive_the_loss_of_one(tmp_path, hosts, monkeypatch):
    need("openssl", package="openssl")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    log_port, admin_port = free_ports(2)

    def workstation(script, *others):
        script = moved(script.replace("root@10.0.0.$id:", "").replace("scp ", "cp "), f"{tmp_path}/$id")
        script = script.replace(":7400", f":{log_port}").replace(":7401", f":{admin_port}")
        return run_shell(script.replace("10.0.0.", "127.0.0."), *others)

    def on_each_host(section):
        for host in hosts.values():
            Guide(PAGE, host.shell).run(section, host.root)

    with Guide("docs/guides/certificates-by-hand.md") as certificates:
        certificates.run("Create the certificates", tmp_path)
    with Guide("docs/guides/own-hosts.md", workstation) as guide:
        guide.run("Configure the hosts", tmp_path)
        on_each_host("Start the nodes")
        guide.run("Select the cluster", tmp_path)
        on_each_host("Start the service")
        printed = guide.run("Try it", tmp_path)
    before, after = balances(printed)
    assert after == before + 700

    admin = Admin(Connection.from_profile("prod"))
    assert [one.is_strict for one in admin.leader().services] == [True]
    lost = hosts[admin.leader().node]
    lost.turn_off()
    (commands,) = (block.commands for block in blocks(PAGE) if block.section == "Try it")
    assert balances(workstation("\n".join(commands.splitlines()[:2]), tmp_path)) == [after]

    # The unit starts a node that has its log, and none that has lost it.
    lost.systemctl("sequencer-node")
    wait_for(lambda: all(one.is_connected for one in admin.leader().members) or None, "the third member")
    lost.turn_off()
    shutil.rmtree(lost.root / "var/lib/sequencer")
    assert lost.systemctl("sequencer-node").wait(WAIT_S) != 0
    assert "contains no log" in (lost.root / "sequencer-node.log").read_text()


def test_systemd_accepts_the_units(tmp_path):
    analyze = need("systemd-analyze", package="systemd")
    commands = "".join(block.commands for block in blocks(PAGE))
    units = dict(re.findall(r"^cat > /etc/systemd/system/(\S+) <<'END'\n(.*?)^END$", commands, re.M | re.S))
    assert len(units) == 2
    for name, text in units.items():
        (tmp_path / name).write_text(moved(text, tmp_path))
    result = subprocess.run(
        [analyze, "verify", *(tmp_path / name for name in units)], capture_output=True, text=True, check=False
    )
    # An unknown setting is only a warning. Warnings about the host's own units do not count.
    assert not [line for line in result.stderr.splitlines() if any(name in line for name in units)]
    assert result.returncode == 0, result.stderr
