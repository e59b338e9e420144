"""Follows docs/guides/kubernetes.md word for word, from an empty directory, and compares the output that it shows.

Real: the installed wheel, the generated Dockerfile, pip, Kubernetes and the operator, which is installed already. Only
the names of the registry and of the namespace are replaced; `e2e.workstation` describes what stands in for `docker`.
"""

import re
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from support.shown_output import Guide, blocks, run_shell

from e2e.images.project import REGISTRY
from e2e.namespaces import Namespace
from e2e.workstation import workstation

PAGE = "docs/guides/kubernetes.md"
SECTION_S = 400.0
_FOREIGN_BUILD = "echo 'sequencer>=99' > requirements.txt; docker build --tag localhost/ledger:4 ."


@pytest.mark.soak
@pytest.mark.docker
@pytest.mark.alone  # The default resources of a cluster and its services need most cores of a small host.
@pytest.mark.usefixtures("operator")
def test_the_guide_leads_to_ones_own_service(
    namespace: Namespace, tmp_path: Path, say: Callable[[str], None]
) -> None:
    home, values = tmp_path / "home", {"registry.example.com": REGISTRY}
    home.mkdir()
    first, *later = dict.fromkeys(block.section for block in blocks(PAGE) if block.commands)
    with workstation(tmp_path, namespace) as user:
        shell = partial(run_shell, variables=user.variables, limit_s=SECTION_S)
        with Guide("docs/guides/kubernetes.md", shell) as guide:
            began_s = time.monotonic()
            guide.run(first, home, values=values | {"namespace default": f"namespace {namespace.name}"})
            say(f"{first}: done after {time.monotonic() - began_s:.0f} s")
            for section in later:
                _write_files(section, home / "ledger")
                guide.run(section, home / "ledger", values=values)
                say(f"{section}: done after {time.monotonic() - began_s:.0f} s")
        with pytest.raises(AssertionError, match="HTTP 401"):
            shell(_with_another_password(), home / "ledger")
        assert {path.split("/")[1] for path in user.requests} == {"websockets"}
        with pytest.raises(AssertionError, match="constraint"):
            shell(_FOREIGN_BUILD, home / "ledger")
        assert not [path for path in user.requests if "sequencer-99" in path]


def _write_files(section: str, project: Path) -> None:
    """Add each block that begins with the name of a file to that file."""
    for block in blocks(PAGE):
        if block.section == section and (named := re.match(r"# (\w+\.(?:py|toml))\n", block.text)):
            with (project / named[1]).open("a", encoding="utf-8") as file:
                file.write(block.text)


def _with_another_password() -> str:
    (call,) = (block.commands for block in blocks(PAGE) if "python send.py" in block.commands)
    return "PASSWORD=guessed\n" + call[call.index("HOST=") :]
