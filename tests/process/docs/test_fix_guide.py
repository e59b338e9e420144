"""The FIX guide runs as printed, from an empty directory to a session that survives its gateway.

Input: the files and commands of docs/guides/fix.md. Maven, QuickFIX/J, the cluster and the gateways are real. Only the
port and the process id are replaced.
"""

import re
from pathlib import Path

from sequencer.local.setup import free_ports
from support.fix.jars import CACHE
from support.processes.dev_cluster import running
from support.processes.maven import FRUGAL
from support.processes.needs import need
from support.shown_output import Guide, blocks, run_shell

from e2e.cluster.cache import locked

GUIDE = "docs/guides/fix.md"
NAME = re.compile(r"(?:#|//|<!--) (\w+\.\w+)(?: -->)?\n")
FETCH_S = 600


def shell(script, directory, typed, exit_code):
    """Run commands with Maven's downloads in the cache, and with JVMs that take little CPU time."""
    options = " ".join(FRUGAL)
    # `JAVA_TOOL_OPTIONS` would print a line.
    script = f'java() {{ command java {options} "$@"; }}\n{script}'
    variables = {"MAVEN_OPTS": f"{options} -Dmaven.repo.local={CACHE / 'guide'}"}
    return run_shell(
        script, directory, typed, exit_code, variables=variables, limit_s=FETCH_S if "mvn " in script else 120
    )


def test_a_quickfix_client_trades_through_the_loss_of_the_gateway(tmp_path, monkeypatch):
    need("javac", package="openjdk-25-jdk-headless")
    need("mvn", package="maven")
    monkeypatch.chdir(tmp_path)
    (port,) = free_ports(1)
    for block in blocks(GUIDE):
        if name := NAME.match(block.text):
            Path(name[1]).write_text(block.text.replace("9878", str(port)), encoding="utf-8")
    (start,) = (block.text.split()[2:] for block in blocks(GUIDE) if block.text.startswith("sequencer dev "))
    with Guide("docs/guides/fix.md", shell) as guide:
        with locked(CACHE / "guide.lock"):
            guide.run("Get the client and the dictionary", tmp_path)
        with running(Path(".sequencer"), *start) as cluster:
            active = cluster.event("gateway_active")
            assert re.match(f"Gateway fix/[ab] is active, as process {active['pid']}", active["text"])
            guide.run("Send orders", tmp_path)
            printed = guide.run("Kill the gateway", tmp_path, values={"12345": active["pid"]})
            reports = [line for line in printed.splitlines() if "(dip)" in line]
            assert reports == [f"b{number} (dip): order {number + 2} of acme" for number in range(1, 21)]
            guide.run("Look at the session", tmp_path)
        assert "2 passed" in guide.run("Test the mapping", tmp_path)
        mapping = Path("desk_fix.py")
        mapping.write_text(mapping.read_text(encoding="utf-8").replace("CumQty=0,", ""), encoding="utf-8")
        printed = guide.run("Test the mapping", tmp_path, exit_code=1)
        assert re.search(r"MappingError: Orders\.report .*CumQty \(14\) is required", printed)
