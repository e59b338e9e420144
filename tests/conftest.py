"""Settings for every Python suite: hypothesis, Ctrl-C, no cluster of the user's, and early removal of large files."""

import os
import shutil
import signal

import pytest
from hypothesis import settings

# Examples have no deadline, because a shared host may pause a test at any time. A failure prints the blob that replays
# it.
settings.register_profile("sequencer", deadline=None, max_examples=200, print_blob=True)
settings.register_profile("soak", settings.get_profile("sequencer"), max_examples=2000)
settings.load_profile("sequencer")

# A shell starts background commands with SIGINT ignored, and child processes would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# No test may reach a cluster that the user has selected in this shell, or read the user's profiles. Nothing can be
# created in /proc, so a test that saves profiles must choose a directory.
os.environ["XDG_CONFIG_HOME"] = "/proc/no-configuration"
for name in ("PROFILE", "ADMIN", "ADDRESSES", "CLUSTER", "DIR", "REPLICA_ADDRESSES", "STORE", "TUNNEL"):
    os.environ.pop(f"SEQUENCER_{name}", None)
for name in ("TLS_DIR", "ADMIN_TOKEN_FILE", "IDENTITY", "SECRET_FILE"):
    os.environ.pop(f"SEQUENCER_{name}", None)

# Without credentials, a client of S3 would ask the metadata service of the host's cloud.
os.environ["AWS_METADATA_ENDPOINT"] = "http://127.0.0.1:9"


@pytest.fixture(scope="module", autouse=True)
def remove_directories_of_module(request, tmp_path_factory):
    """Remove the directories of a module's fixtures at its end, unless one of its tests has failed.

    pytest keeps them until the end of the run, and each cluster preallocates 768 MiB.
    """
    base = tmp_path_factory.getbasetemp()
    before, failed = set(base.iterdir()), request.session.testsfailed
    yield
    if request.session.testsfailed == failed:
        for made in set(base.iterdir()) - before:
            shutil.rmtree(made, ignore_errors=True)
