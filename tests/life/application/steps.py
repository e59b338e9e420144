"""What a seed decides: a setting, and a list of steps."""

import random
from typing import NamedTuple

from life.application.images import FAULTY, HARMLESS
from life.application.oracle import AUDIT, READER, SERVICES
from sequencer._native import CLUSTER_VERSION


class Setting(NamedTuple):
    """What stays the same during a history.

    Attributes:
        replicas: Of wallets and shop; audit has one.
        first_edit: An edit that the first image has already.
        is_lenient, has_tables: Those of the images.
    """

    seed: int
    replicas: int = 1
    has_store: bool = False
    checks_code: bool = False
    first_edit: str = ""
    is_lenient: bool = False
    frames_per_event: tuple = (None,)
    has_small_limits: bool = False
    cluster_version: int = CLUSTER_VERSION
    has_tables: bool = False


class Step(NamedTuple):
    """A method of `History`, its argument, and the seed of its choices."""

    kind: str
    what: str = ""
    dice: int = 0

    def __str__(self):
        return f"{self.kind} {self.what}".strip()


def parse(words):
    """Return the steps in a text such as `pay:rare, skip#7`, where `#` precedes the dice."""
    parts = [word.partition("#") for word in words.split(", ")]
    return [Step(*text.partition(":")[::2], int(dice or at)) for at, (text, _, dice) in enumerate(parts)]


_PAYMENTS = ("", "", "", "rare", "long", "default", "later", "rare later", "newest", "garbage")
_SINGLE = (
    *(f"pay:{what}" for what in _PAYMENTS),
    *("wait", "wait", "repair", "cut", "restart_node", "jump", "trim", "upgrade_client"),
    *("restart:{any}", "kill:{any}", "lose_disk:{service}", "snapshot:{service}"),
)
_EPISODES = (
    "pay:burst, cut",
    "pay:burst, restart_node",
    "pay:crowd, pay:later, outage",
    "pay:far",
    "fill_disk:{service}, pay, snapshot:{service}, pay, free_disks",
    "fill_node",
    "snapshot:{service}, trim, lose_disk:{service}",
)
_REPAIRS = (
    "skip:{service}",
    "skip:{service}, lose_disk:{service}",
    "release:correction+forgotten",
    "repair, release:correction+forgotten, lose_disk:{service}",
)
_REVEALING = {
    "member": "upgrade_client, pay:newest",
    "wider bound": "upgrade_client, pay:long",
    "narrower input": "pay:long",
    "narrower output": "pay:long",
    "invalid output": "pay:rare",
    "rare branch": "pay:rare, pay",
    "failing timer": "pay:rare later, pay:later, pay:rare later, jump, pay",
    "default": "pay:default",
    "rule": "pay, lose_disk:wallets",
}
"""The steps that make an edit matter."""
_FROM_THE_START = ("narrower output", "invalid output", "rare branch", "rare branch", "failing timer")


def plan(seed):
    """Return the setting and the steps of a seed. One history in three has no faulty edit."""
    dice = random.Random(f"application {seed}")  # noqa: S311  # a test must be repeatable
    is_careful = dice.random() < 1 / 3
    setting = Setting(
        seed,
        replicas=dice.choice((1, 1, 2)),
        has_store=dice.random() < 0.3,
        checks_code=dice.random() < 0.5,
        first_edit="" if is_careful or dice.random() < 0.6 else dice.choice(_FROM_THE_START),
        is_lenient=dice.random() < 0.15,
        frames_per_event=dice.choice(((None,), (None, 1, 3))),
    )
    setting = setting._replace(has_tables=seed % 2 == 0 if setting.has_store else seed % 20 == 0)
    episodes = [dice.choice(_EPISODES) for _ in range(dice.randint(1, 2))]
    for _ in range(dice.choice((0, 0, 1) if setting.first_edit else (1, 1, 1, 2))):
        name = dice.choice(HARMLESS if is_careful else (*HARMLESS, *HARMLESS[1:], *FAULTY))
        how = "" if is_careful else dice.choice(("", "+forgotten", "+forgotten", "+hasty"))
        episodes.append(f"release:{name}{how}, {_REVEALING.get(name, 'pay')}")
    dice.shuffle(episodes)
    if setting.first_edit:
        episodes.insert(dice.randint(0, 1), _REVEALING[setting.first_edit])
    if not is_careful and dice.random() < 0.4:
        episodes.append(dice.choice(_REPAIRS))
    words = ["pay"]
    for episode in episodes:
        service = dice.choice(SERVICES)
        words += episode.format(service=service).split(", ")
    for _ in range(dice.randint(2, 6)):
        word = dice.choice(_SINGLE).format(
            any=dice.choice((*SERVICES, READER)), service=dice.choice(SERVICES)
        )
        words.insert(dice.randint(1, len(words)), word)
    if is_careful and setting.checks_code and seed % 4 < 2:
        words += ["apply", "pay", "apply:revert", "pay", f"lose_disk:{SERVICES[seed // 4 % len(SERVICES)]}"]
    if setting.has_tables:
        service = SERVICES[seed // 2 % len(SERVICES)]
        words += ["pay:burst", "release:attribute", "pay", "trim", f"lose_disk:{service}"]
    if seed % 5 == 0:
        words += _handler_episode(random.Random(f"handler {seed}"), is_careful)  # noqa: S311
    return setting, [step._replace(dice=dice.getrandbits(16)) for step in parse(", ".join(words))]


def _handler_episode(dice, is_careful):
    """Return steps in which audit gains a handler, and may lose it again."""
    words = []
    for _ in range(dice.randint(1, 2)):
        words += [
            f"release:handler{'' if is_careful else dice.choice(('', '+forgotten', '+forgotten'))}",
            "pay",
        ]
        words.append(f"{dice.choice(('restart', 'kill', 'lose_disk', 'snapshot'))}:{AUDIT}")
    return words
