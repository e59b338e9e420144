"""A replica as a program of its own: loads the code that it is told by name, and runs until a signal arrives."""

import logging
import signal
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from msgspec.structs import replace

from sequencer._problems import Problem, Step
from sequencer._project import names_that_start_with
from sequencer._system._stop_requests import Stopping
from sequencer.canary import Expectation, OutsideGate
from sequencer.errors import ConfigError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.hosting.import_reads import recording
from sequencer.service._host import Host
from sequencer.service._identity import import_reads
from sequencer.service._run import run_service
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import Machines, Previous, load_machines, native_of
from sequencer.service.previous_code import load_previous

_LOG = logging.getLogger(__name__)


@dataclass(frozen=True)
class ReplicaCode:
    """The state machines of a replica, and how a new version of them gets its state.

    Attributes:
        machines: State machines of the replica's version, in the order in which they handle each input.
        previous: State machines of the previous versions whose state this one continues, by version.
        recomputes: Whether this version computes its state from the start of the log, and reports other answers.
        is_standby: Whether this version gets its state by a transfer. With `previous`, that is the fallback.

    Raises:
        ConfigError: The version both continues and recomputes the state, or is in Rust and runs previous code or
            recomputes.
    """

    machines: Machines
    previous: Previous
    recomputes: bool = False
    is_standby: bool = False

    def __post_init__(self) -> None:
        is_native = native_of(self.machines) is not None
        if self.previous and is_native:
            text = "A state machine in Rust cannot run the code of another version."
            step = Step(
                "Start it with {command}, without --previous: it then gets the state by a transfer.",
                "service canary start",
            )
            raise Problem("previous_in_rust", text, {}, (step,)).error(ConfigError, path="previous")
        if self.recomputes and (self.previous or is_native or self.is_standby):
            raise ConfigError(
                "--recompute is for state machines in Python, and without --previous or --standby: a new version "
                "either continues the state, or computes it again.",
                path="recompute",
            )

    @classmethod
    def load(
        cls,
        names: Sequence[str],
        *,
        previous: Sequence[str] = (),
        recomputes: bool = False,
        is_standby: bool = False,
    ) -> Self:
        """Import the code. The files and variables that it reads meanwhile become a part of its build.

        Args:
            names: State machines, each as `module:Class`.
            previous: Previous versions, each as `VERSION=DIRECTORY` or `VERSION=module:Class`. A standby does without
                them if they cannot be imported, for example because a dependency has changed.

        Raises:
            ConfigError: A name is invalid, or its code cannot be imported.
        """
        with recording(names):
            machines = load_machines(names)
        try:
            with recording(names):
                earlier = load_previous(previous, names)
            return cls(machines, earlier, recomputes, is_standby)
        except ConfigError as error:
            if not is_standby or not previous:
                raise
            text = "the previous version cannot run in this process, so the state crosses by a transfer"
            _LOG.warning(text, extra={"facts": {"why": str(error)}})
            return cls(machines, {}, recomputes, is_standby)


def run_until_signal(
    settings: ServiceSettings,
    code: ReplicaCode,
    *,
    expectations: Sequence[Expectation] = (),
    outside: Sequence[OutsideGate] = (),
    metrics: str | None = None,
    stop_with_stdin: bool = False,
) -> None:
    """Run one replica in the main thread until SIGTERM or SIGINT. `run_service` describes other arguments and errors.

    A new service that pyproject.toml lists starts together with the other services and readers of that project.

    Args:
        metrics: Address for metrics, probes and the canary's report, as host:port; None for none.
        stop_with_stdin: Whether the end of standard input stops the replica too.
    """
    # The import takes long, and programs that embed a replica do not need it.
    from sequencer.service.metrics import serve_metrics

    def on_start(host: Host) -> None:
        if metrics is not None:
            serve_metrics(host, metrics)

    if not (settings.with_services or settings.with_readers):
        files = (getattr(sys.modules.get(one.__module__), "__file__", None) for one in code.machines)
        services, readers = names_that_start_with(settings.name, map(Path, filter(None, files)))
        settings = replace(settings, with_services=services, with_readers=readers)
    if reads := import_reads(code.machines):
        facts = {f"{kind}s": [one.name for one in reads if one.kind == kind] for kind in ("file", "variable")}
        _LOG.info("the build covers what the code has read at its import", extra={"facts": facts})
    collect_rarely()
    with Stopping((signal.SIGTERM, signal.SIGINT), with_stdin=stop_with_stdin) as stopping:
        run_service(
            settings,
            code.machines,
            is_stopping=stopping.is_set,
            previous=code.previous,
            expectations=expectations,
            outside=outside,
            recomputes=code.recomputes,
            standby=code.is_standby,
            on_start=on_start,
        )
