"""`sequencer gateway` names a wrong class or configuration before it looks for its cluster."""

from uuid import UUID

import pytest
from sequencer.cli.exits import ExitCode
from support.expected import expect
from support.processes.dev_cluster import sequencer_here

MISTAKES = {
    "no_config": ("Talker",),
    "no_gateway": ("Word",),
    "no_class": ("Nobody",),
    "empty_config": ("Talker", "--config", "/dev/null"),
}


@pytest.mark.parametrize("arguments", MISTAKES.values(), ids=MISTAKES)
def test_a_mistake_of_a_new_user_is_named(arguments):
    name, *options = arguments
    nowhere = ("--connect", "127.0.0.1:1", "--cluster", UUID(int=1), "--group", "doors", "--name", "wrong")
    done = sequencer_here("gateway", f"support.machines.gateways:{name}", *options, *nowhere)
    assert done.returncode == ExitCode.CONFIGURATION
    expect(done.stderr)
