"""The seed decides the setting of a history and its steps.

A step is plain data that means something in every state, so a history stays valid when the search leaves steps out.
Steps come in short episodes, since purely random ones would seldom get as far as a second rollback. Each history uses
only some kinds of episodes and faults (swarm testing: Groce et al., ISSTA 2012).
"""

import random
from typing import NamedTuple

from life.releases import BAD, GOOD, SUBTLE

BEFORE = -1
"""Time of an ambush that happens between the last rehearsal and the request for the switch."""


class Setting(NamedTuple):
    """What stays the same during a history.

    Attributes:
        previous: Share of the canaries that get `--previous`.
        frames_per_event: Sizes of the parts in which replicas get the log; each start picks one.
        has_small_limits: Whether the bank's small state counts as large: it crosses in the store, or in several parts.
        is_replayed: Whether the history ends with a replay of all epochs.
        start: `announced` or `history` if the service has had messages before its first replica runs.
        cluster_version: With 5 the service is strict; with 4 it has the rules of release 0.3.0.
        has_tables: That of the releases. With a store, their exports form chains.
    """

    seed: int
    is_kubernetes: bool = False
    replicas: int = 2
    agree: int = 1
    has_store: bool = False
    previous: float = 0.0
    frames_per_event: tuple = (None,)
    has_small_limits: bool = False
    is_replayed: bool = False
    start: str = ""
    cluster_version: int = 5
    has_tables: bool = False


class Step(NamedTuple):
    """A method of `History`, its argument, and the seed of its choices.

    Attributes:
        after: For an ambush, the number of records of the next step after which it happens; otherwise None.
    """

    kind: str
    what: str = ""
    dice: int = 0
    after: int | None = None

    def __str__(self):
        ambushes = {None: "", BEFORE: "in front of the next switch: "}
        ambush = ambushes.get(self.after, f"behind record {self.after} of the next step: ")
        return f"{ambush}{self.kind.replace('_', ' ')} {self.what}".strip()


FAULTS = (
    *(
        f"{kind}:{whom}"
        for kind in ("kill", "lose_disk", "crash")
        for whom in ("one", "active", "others", "all")
    ),
    *("cut", "restart_node", "restart_operator", "freeze:active", "freeze:others"),
)
SURPRISES = (
    *(f"traffic:{what}" for what in ("", "poison", "stranger", "large", "timer", "newest")),
    *("query", "jump", "cancel", "skip", "abort"),
)
CHORES = (
    "traffic",
    "query",
    "snapshot",
    "trim",
    "wait",
    "jump",
    "status",
    "retire",
    "revive",
    "reapply",
    "recreate",
)
STRAYS = ("promote", "rollback", "abort", "cancel", "skip", "take_over", "rewind")


def _release(dice):
    change = dice.choice([one for one in GOOD if one != "corrected"])
    stale = ["jump:days", "reapply:before"] if change in ("equal", "shape") else []
    return [f"deploy:{change}", "traffic", "query@1", "!promote:insist", "traffic", *stale]


def _hasty_release(dice):
    return [f"deploy:{dice.choice([*GOOD, *BAD])}", dice.choice(("traffic", "wait", "query")), "!promote"]


def _bad_release(dice):
    ending = dice.choice(
        (["abort"], ["abort", "reapply:last", "promote"], ["deploy:fixed", "!promote:insist"], [])
    )
    return [f"deploy:{dice.choice([*BAD])}", "traffic", "promote:insist", *ending]


def _subtle_release(dice):
    restart = dice.choice(("kill:others", "lose_disk:others", "lose_disk:all", "restart_node"))
    return [f"deploy:{dice.choice([*SUBTLE])}", "examine", restart, "promote:insist", "abort"]


def _regret(dice):
    change, traffic = dice.choice(
        (
            *(("points", ""), ("enum", "large"), ("schema", "newest"), ("new timer", "timer")),
            *(("dependency", ""), ("fee", ""), ("shape", "")),
        )
    )
    rollback = dice.choice(("!rollback:insist", "!rollback:insist", "!rollback", "!reapply:before"))
    late = dice.choice(("", "", f"@{BEFORE}"))
    return [f"deploy:{change}", "!promote:insist", f"traffic:{traffic}{late}", rollback, f"traffic:{traffic}"]


def _rollback(dice):
    ways = (["!rollback:insist"], ["!rollback"], ["rewind"], ["jump:days", "reapply:before"])
    return [*dice.choice(ways), "traffic"]


def _old_timer(dice):
    change = dice.choice(("renamed timer", "timer payload"))
    if dice.random() < 0.5:
        return [f"deploy:{change}", f"traffic:timer@{BEFORE}", "promote:insist", "promote:insist"]
    return ["traffic:timer", f"deploy:{change}", "traffic", "!promote", "!promote:insist"]


def _halt(dice):
    ways = (
        ["!skip"],
        ["!rollback:insist"],
        ["deploy:corrected", "!promote:insist"],
        ["deploy:corrected", "force_promote", "!take_over"],
        ["deploy:corrected", "force_promote", "take_over:now", "skip:again", "lose_disk:all"],
        ["deploy:corrected", "force_promote:later", "cancel", "force_promote", "take_over"],
        ["deploy:corrected", "wait", "skip", "traffic", "traffic:poison", "!rollback:insist"],
        ["advice"],
    )
    return ["deploy:halting", "promote:insist", "traffic:poison", "traffic", "status", *dice.choice(ways)]


def _late_failure(dice):
    return [
        "deploy:picky migration",
        "traffic",
        f"traffic:stranger@{BEFORE}",
        "promote:insist",
        "traffic",
        "status",
    ]


def _planned(dice):
    ending = dice.choice((["cancel"], ["traffic", "wait"], ["crash:active", "traffic", "!take_over"]))
    return [f"deploy:{dice.choice(('equal', 'fee', 'shape'))}", "traffic", "force_promote:later", *ending]


def _unanswered(dice):
    """A rewind from a version that has not answered, whose replicas come back around it."""
    pause, early = dice.choice(([], ["wait"])), f"revive:{dice.choice((0.0003, 0.0006, 0.001, 0.3))}@{BEFORE}"
    race = dice.choice(([early, "rewind"], ["rewind", dice.choice(("kill:all", "lose_disk:all"))]))
    return ["deploy:fee", "force_promote", *pause, "crash:active", "traffic", "status", *race, "wait"]


def _by_frame(dice):
    return dice.choice((_planned, _unanswered))(dice)


def _recompute(dice):
    change = dice.choice(("equal", "fee", "shape", "points"))
    ending = dice.choice(([], ["rewind"], ["!rollback:insist"], ["recreate"]))
    return [f"deploy:{change}+recompute", "traffic", "!promote:insist", "traffic", *ending]


def _wrong_code(dice):
    return dice.choice(
        (["patch"], ["deploy:wrong previous", "wait", "deploy:right previous", "promote:insist"])
    )


def _unseen(dice):
    """A forced promotion while the replicas of its version are down."""
    if dice.random() < 0.25:
        return [
            "deploy:halting",
            "promote:insist",
            "traffic:poison",
            "deploy:corrected",
            "force_promote:unseen",
        ]
    ending = dice.choice(([], ["rewind"], ["crash:active", "rewind"], ["recreate"]))
    return ["deploy:fee", f"force_promote:{dice.choice(('unseen', 'discarding'))}", "traffic", *ending]


def _forgotten_code(_):
    return ["deploy:fee+previous", "promote:insist", "wait", "plan_rollback", *["traffic", "wait"] * 2]


def _third_version(_):
    """There is no base, so the last canary first reads the epoch of a version with other rules."""
    second = ["snapshot", "traffic", "deploy:fee+recompute", "traffic", "promote:insist"]
    return [*second, "deploy:equal+previous", "promote:insist"]


OPENINGS = (_unseen, _unseen, _forgotten_code, _third_version)
"""Episodes that get furthest in a service without a base. One history in eight has one, mostly as its first."""
EPISODES = (
    *(
        _release,
        _release,
        _regret,
        _regret,
        _halt,
        _halt,
        _rollback,
        _bad_release,
        _bad_release,
        _subtle_release,
    ),
    *(_hasty_release, _old_timer, _late_failure, _by_frame, _recompute, _wrong_code),
)


def plan(seed):
    """Return the setting and the steps of a seed."""
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    replicas = dice.choice((1, 1, 2))
    setting = Setting(
        seed,
        is_kubernetes=dice.random() < 0.15,
        replicas=replicas,
        agree=dice.choice((1, 1, replicas)),
        has_store=dice.random() < 0.3,
        previous=dice.choice((0.0, 0.0, 0.5, 1.0)),
        frames_per_event=dice.choice(((None,), (1,), (None, 1, 2, 5))),
        has_small_limits=dice.random() < 0.3,
        is_replayed=dice.random() < 0.25,
        start={4: "announced", 9: "history"}.get(seed % 9 + 1, ""),
        cluster_version=4 if seed % 4 == 0 else 5,
    )
    setting = setting._replace(has_tables=seed % 4 in (1, 2) if setting.has_store else seed % 10 == 3)
    episodes = dice.sample(EPISODES, 3)
    ambushes = dice.sample(FAULTS, 3) + dice.sample(SURPRISES, 3)
    extras = ambushes + dice.sample(CHORES, 4) + dice.sample(STRAYS, 2)
    ambush_share, extra_share = dice.choice((0.2, 0.6, 0.9)), dice.choice((0.1, 0.2, 0.4))
    words = ["traffic"]
    chosen = [dice.choice((_release, _regret, *episodes)), *dice.choices(episodes, k=dice.randint(1, 2))]
    if seed % 8 == 7:
        chosen.insert(dice.choice((0, 0, 0, 1)), dice.choice(OPENINGS))
    for episode in chosen:
        for word in episode(dice):
            while dice.random() < extra_share:
                words.append(dice.choice(extras))
            for _ in range(2 * word.startswith("!")):
                if dice.random() < ambush_share:
                    words.append(
                        f"{dice.choice(ambushes)}@{dice.choice((BEFORE, BEFORE, 0, 1, 1, 1, 2, 3, 4))}"
                    )
            words.append(word.lstrip("!"))
    return setting, [parse(word, dice.getrandbits(32)) for word in words]


def parse(word, dice=0):
    """Return the step `KIND[:WHAT][@RECORD]`."""
    word, _, after = word.partition("@")
    kind, _, what = word.partition(":")
    return Step(kind, what, dice, int(after) if after else None)
