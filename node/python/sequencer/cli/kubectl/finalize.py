"""`kubectl sequencer finalize`: ends an upgrade of the members for good."""

from dataclasses import asdict

from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions
from sequencer.cli.kubectl.shared_commands import reach
from sequencer.cli.output import Output, RefusableOption, print_json, print_text
from sequencer.kubernetes import read_cluster
from sequencer.kubernetes._ownership import Ownership


def finalize(
    name: ClusterArgument = None, *, place: KubectlOptions, output: RefusableOption = Output.TEXT
) -> None:
    """Finalize the last upgrade now. The members cannot return to an older release afterwards.

    Example: kubectl sequencer finalize main
    """
    owner = Ownership(place.kubectl(), *read_cluster(place.kubectl(), name))
    owner.check_finalization()
    with reach(owner):
        admin = ConnectionOptions().admin()
        # The plugin may be of another release than the members.
        version = admin.leader().supported_version
        done = admin.finalize(version)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "version": version})
    else:
        print_text(f"Cluster version {version} is finalized. Older releases cannot run as members any more.")
