"""The README's state machine, its resources and its table of folders agree with each other and with the tree."""

import re
import subprocess

import yaml
from sequencer.service.machine_loader import client_schemas_of
from sequencer.testing import MemoryLog
from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.service import StateMachineServiceSpec
from support.shown_output import ROOT, blocks

README = (ROOT / "README.md").read_text(encoding="utf-8")


def test_the_resources_run_the_state_machine(tmp_path, monkeypatch):
    code, manifest = (block.text for block in blocks("README.md") if block.language in ("python", "yaml"))
    cluster, service = yaml.safe_load_all(manifest)
    assert (cluster["kind"], service["kind"]) == ("SequencerCluster", "StateMachineService")
    SequencerClusterSpec.model_validate(cluster["spec"])
    spec = StateMachineServiceSpec.model_validate(service["spec"])
    assert spec.cluster_ref == cluster["metadata"]["name"]

    (tmp_path / "readme_bank.py").write_text(code, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    import readme_bank as bank

    machines = [getattr(bank, name.partition(":")[2]) for name in spec.entrypoints]
    assert list(spec.client_schemas) == client_schemas_of(machines)
    log = MemoryLog()
    running = log.start(*machines)
    for cents in (500, 20):
        log.publish(bank.Deposit(cents))
    assert running.outputs == [bank.Balance(500), bank.Balance(520)]


def test_its_commands_for_kubernetes_are_the_first_ones_that_a_test_follows():
    (own,) = (block.commands for block in blocks("README.md") if block.section and block.commands)
    assert "".join(block.commands for block in blocks("docs/guides/start-kubernetes.md")).startswith(own)


def test_each_folder_is_explained():
    files = subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines()
    folders = {name.partition("/")[0] for name in files if "/" in name and not name.startswith(".")}
    table = README.partition("## Folders")[2].partition("\n## ")[0]
    cells = re.findall(r"^\|(.*?)\|", table, re.MULTILINE)
    assert set(re.findall(r"`(\w+)`", "".join(cells))) == folders
