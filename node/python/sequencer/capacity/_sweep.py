"""Runs a sweep.

1. A trial doubles the number of messages in flight, in short steps. It finds the range, the number of messages that a
   round needs, and whether messages stay without an output.
2. Each round starts a new cluster, and sends the messages from the first one on. So the service sees them in their
   order and no duplicate, and the state of one round does not burden the next one.
3. The law is fitted to the rates of all rounds, and the findings are derived from the figures.
"""

import math
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import cycle, islice
from typing import Final

import msgspec

from sequencer._system._platform import own_cores
from sequencer.capacity._figures import Measured, drift_of, points_of
from sequencer.capacity._findings import find_all
from sequencer.capacity._law import fit_scalability, require_scipy
from sequencer.capacity._messages import Messages, Recording
from sequencer.capacity._plan import plan_steps, try_out
from sequencer.capacity._scratch import check_no_tunnel, run_scratch_service
from sequencer.capacity._values import HandlerCost, Sweep, SweepResult
from sequencer.errors import ConfigError
from sequencer.service.machine_loader import Machines, default_name, load_machines, python_machines
from sequencer.state_machine._keys import keyed_messages
from sequencer.state_machine.message_types import MessageTypes

_TRIAL_MESSAGES: Final = 50_000
_UNANSWERED_MAX: Final = 0.002
"""Above this part, waiting before each probe would distort the rates more than probing always."""


def sweep_service(
    machines: Sequence[str],
    messages: Iterable[msgspec.Struct] | Recording,
    sweep: Sweep | None = None,
    *,
    on_progress: Callable[[int, int], None] = lambda done, total: None,
) -> SweepResult:
    """Measure a service with more and more messages in flight, on scratch clusters on this host.

    The clusters are removed afterwards, also after an exception. No variable or profile applies to them.

    Args:
        machines: State machines as `module:Class`, which the current directory or PYTHONPATH must contain.
        messages: Messages that the service handles, in order. They may be endless, and are read once.
        sweep: None for the defaults.
        on_progress: Called before each round with the number of finished rounds, and of all.

    Raises:
        ConfigError: scipy is missing, the code cannot be loaded, or the messages are too few or not for this service.
        FailedError: The service has halted or hangs, or a process has ended.
    """
    require_scipy()
    check_no_tunnel()
    sweep, machines = sweep or Sweep(), [machines] if isinstance(machines, str) else machines
    if not machines:
        raise ConfigError("Name at least one state machine, as module:Class.", path="machines")
    classes = load_machines(machines)
    name = default_name(classes)
    source = Messages(messages, classes, name)
    start = partial(run_scratch_service, machines, name, source, sweep)

    count = source.read(_TRIAL_MESSAGES)
    usable = _TRIAL_MESSAGES if sweep.repeat else count
    # Too few messages are refused before anything starts.
    widest = plan_steps({1 << power: 0 for power in range(sweep.window.bit_length())}, 0, usable)
    with start(probes_always=True) as service:
        rates = try_out(service.measure, [one.in_flight for one in widest.steps], sweep.seconds, usable)
        probes_always = service.count_unanswered() > _UNANSWERED_MAX * service.generator.sent

    rounds: list[list[Measured]] = []
    handlers: tuple[HandlerCost, ...] = ()
    inputs, outputs, unanswered, passes = Counter[int](), Counter[int](), 0, 1
    for index in range(sweep.rounds):
        on_progress(index, sweep.rounds)
        count = source.read(plan_steps(rates, sweep.seconds).messages)
        plan = plan_steps(rates, sweep.seconds, math.inf if sweep.repeat else count)
        with start(probes_always=probes_always) as service:
            service.measure(plan.warmup)
            rounds.append([service.measure(one) for one in plan.slices(index / sweep.rounds)])
            handlers = service.handlers() if index == sweep.rounds - 1 else ()
            unanswered += service.count_unanswered()
            generator = service.generator
        rates |= {one.in_flight: one.per_s for one in points_of(rounds[-1:])}
        inputs.update(one[0] for one in islice(cycle(source.encoded), generator.sent))
        outputs += generator.outputs
        passes = max(passes, math.ceil(generator.sent / len(source.encoded)))

    points = points_of(rounds)
    result = SweepResult(
        service=name,
        nodes=sweep.nodes,
        durability=sweep.durability,
        replicas=sweep.replicas,
        cores=len(own_cores()),
        points=points,
        law=fit_scalability({one.in_flight: one.rounds_per_s for one in points}),
        handlers=handlers,
        inputs=_by_class(inputs, classes),
        outputs=_by_class(outputs, classes),
        unanswered=unanswered / inputs.total(),
        passes=passes,
        drift=drift_of(rounds),
        window=sweep.window,
    )
    return msgspec.structs.replace(result, findings=find_all(result))


def _by_class(counts: Mapping[int, int], machines: Machines) -> dict[str, int]:
    types = MessageTypes()
    types.add_modules(sys.modules[one.__module__] for one in python_machines(machines))
    named, names = Counter[str](), {schema: one.__name__ for schema, one in types.classes.items()}
    if keyed_messages(python_machines(machines)):
        names[0] = "Reply"
    for schema, count in counts.items():
        named[names.get(schema, f"schema {schema}")] += count
    return dict(named.most_common())
