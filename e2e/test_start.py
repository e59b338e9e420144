"""Follows docs/guides/start-kubernetes.md word for word, in the shell that `make cluster` prepares.

Only the namespace and the two local ports are replaced.
"""

from functools import partial

import pytest
from sequencer.local import free_ports
from support.shown_output import Guide, run_shell

from e2e.cluster import default_name
from e2e.plugin import config_for
from e2e.user_shell import write_activation

SECTION_S = 600.0


@pytest.mark.soak
@pytest.mark.docker
@pytest.mark.usefixtures("operator")
def test_five_commands_lead_to_a_transfer_and_then_to_a_second_version(namespace, provider, tmp_path):
    variables = {"E2E_PROVIDER": provider.name, "E2E_CLUSTER": default_name()}
    activate = write_activation(tmp_path / "shell", config_for(namespace, tmp_path), variables)
    run = partial(run_shell, variables={"XDG_CONFIG_HOME": str(tmp_path), "no_proxy": "*"}, limit_s=SECTION_S)

    def shell(script, *rest):
        return run(f"source {activate}\n{script}", *rest)

    with Guide("docs/guides/start-kubernetes.md", shell) as guide:
        guide.run("From a new project to curl", tmp_path, values={"8000": free_ports(1)[0]})
        # The shell of the first section has ended, with its job.
        guide.run(
            "Promote a second version", tmp_path / "ledger", values={"8001": free_ports(1)[0], "kill %1;": ""}
        )
        guide.run("Clean up", tmp_path)
