"""Real replicas beside a stepped node."""

import contextlib
from pathlib import Path
from typing import Any

from sequencer.service import ServiceSettings, open_replica
from sequencer.state_machine import StateMachine
from sequencer.types import service_id
from support.stepped.cluster import SteppedCluster
from support.stepped.program import Program


def start_replica(
    cluster: SteppedCluster,
    stack: contextlib.ExitStack,
    directory: Path,
    machine: type[StateMachine],
    **more: Any,
) -> Program:
    """Run a replica until `stack` closes. `more` are settings; by default the service is named after its class."""
    program = cluster.program()
    fields = {"name": machine.__name__.lower(), "version": 1, "replica": 1} | more
    settings = ServiceSettings(
        cluster=cluster.connection.cluster,
        addresses=tuple(cluster.connection.addresses),
        service=service_id(fields["name"]),
        state=directory / f"{fields['name']}-{fields['version']}-{fields['replica']}",
        **fields,
    )
    host = stack.enter_context(open_replica(settings, [machine], environment=program.environment))
    program.may_sleep = True
    host.begin()
    program.run(host.turn)
    return program
