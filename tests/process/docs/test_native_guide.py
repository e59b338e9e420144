"""The guide to state machines in Rust: its program runs as printed, as a service of a real cluster.

Input: the program in docs/guides/native-state-machines.md, which is the example `counter` of `sequencer-service`. cargo
builds it; the node and the replica are real processes. The build takes minutes, so only `make soak` runs it.
`make check` compiles the example, and other tests run `sequencer.service.native:Echo`, which the same macro defines.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from sequencer import FrameKind
from sequencer.client.blocking import Client
from support.processes.cluster import Cluster
from support.processes.services import ReplicaProcess

ROOT = Path(__file__).parents[3]
GUIDE = ROOT / "docs" / "guides" / "native-state-machines.md"
EXAMPLE = ROOT / "node" / "crates" / "sequencer-service" / "examples" / "counter.rs"
COUNT, TOTAL, REFUSED = 201, 202, 203


@pytest.fixture
def module(tmp_path: Path) -> Path:
    """Build the program as an extension module."""
    command = ("cargo", "build", "--release", "--locked", "--package", "sequencer-service")
    # Without optimisation, the build is faster.
    command += ("--config", "profile.release.opt-level=0", "--config", "profile.release.debug=false")
    subprocess.run([*command, "--features", "python", "--example", "counter"], cwd=ROOT / "node", check=True)
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "node" / "target"))
    shutil.copy(target / "release" / "examples" / "libcounter.so", tmp_path / "counter.so")
    return tmp_path


def test_its_program_is_the_example() -> None:
    program = re.search(r"^```rust\n(.*?)^```$", GUIDE.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL)
    assert program is not None
    assert EXAMPLE.read_text(encoding="utf-8").endswith("\n\n" + program[1])


@pytest.mark.soak
def test_its_state_machine_counts_and_refuses(module: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(module))
    with (
        Cluster(module) as cluster,
        ReplicaProcess(cluster, "counter", 0, machine="counter:PyCounter", schemas=(COUNT,)) as replica,
    ):
        replica.wait_until_ready()
        with Client(list(cluster.addresses.values()), cluster=cluster.name) as client:
            with client.open_session("counts") as session:
                for count in (3, 0, 4):
                    session.publish(count.to_bytes(8, "little"), schema_id=COUNT, schema_version=1)
            outputs = {}
            for frame in client.subscribe(0, kinds=[FrameKind.OUTPUT]):
                outputs[frame.schema_id] = frame.payload
                if TOTAL in outputs:
                    break
    assert outputs == {REFUSED: b"nothing to count", TOTAL: (7).to_bytes(8, "little")}
