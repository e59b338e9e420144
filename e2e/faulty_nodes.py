"""Images of nodes for tests of upgrades: faulty ones, and the release."""

import tempfile
from pathlib import Path

from released.build import FIRST, released_build

from e2e.cluster import Provider
from e2e.images.variants import load_variant

_PATCHES = {
    "crashing": """
import os, sys
if "--config" in sys.orig_argv:
    print("this build cannot run", flush=True)
    os._exit(1)
""",
    # The node reaches no other member, and none reaches it.
    "isolated": """
import msgspec
from sequencer.node import config_file
read = config_file.read_config
def isolated(*arguments, **options):
    config = read(*arguments, **options)
    peers = tuple(msgspec.structs.replace(peer, address=f"127.0.0.1:{29000 + peer.id}") for peer in config.peers)
    return msgspec.structs.replace(config, listen=f"127.0.0.1:{29000 + config.node}", peers=peers)
config_file.read_config = isolated
""",
    # Only the reported digest is wrong: another ledger would need another native build.
    "diverging": """
import re
from sequencer.node import native
decode = native.decode_status
native.decode_status = lambda data: decode(re.sub(rb'"digest":"[^"]*"', b'"digest":"0bad"', data))
""",
}


def load_faulty(provider: Provider, fault: str) -> str:
    """Load an image with a fault onto all Kubernetes nodes, and return its name."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "sitecustomize.py").write_text(_PATCHES[fault], encoding="utf-8")
        return load_variant(provider, "sequencer-node", f"localhost/sequencer-node:{fault}", Path(folder))


def load_released(provider: Provider) -> str:
    """Load an image with the first release, and return its name."""
    return load_variant(
        provider, "sequencer-node", "localhost/sequencer-node:released", released_packages(FIRST)
    )


def released_packages(release: str) -> Path:
    """Return the folder with the packages of a release. An image with them needs the Python version of this host."""
    (packages,) = released_build(release).python.parents[1].glob("lib/python*/site-packages")
    return packages
