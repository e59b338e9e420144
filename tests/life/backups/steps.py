"""The seed decides the setting of a history of backups and its steps, in the way of `life.steps`."""

import random
from typing import NamedTuple

from life.steps import parse


class Setting(NamedTuple):
    """What stays the same during a history.

    Attributes:
        stores: Number of stores with which the backup begins.
        page_names: Names in one page of a listing.
        is_locked: Whether the stores refuse each deletion.
        delay_s: The archiver's `--delay`.
        window_days: The archiver's `--recovery-window`; 0 for none.
        has_tables: That of the releases, whose exports then form chains.
    """

    seed: int
    stores: int = 1
    latency_s: float = 0.0
    page_names: int = 1000
    is_locked: bool = False
    is_encrypted: bool = False
    delay_s: float = 0.1
    window_days: int = 0
    has_tables: bool = False


PROBES = ("probe:status", "probe:verify", "probe:archiver", "ready")
FAULTS = ("restart_node", "cut", "restart_archiver", "restart_archiver:twice", "outage:flaky", "lose_disk")
CHORES = (
    "traffic",
    "wait",
    "snapshot",
    "promote",
    "new_service",
    "trim",
    "quiet:hours",
    "heal",
    "drill",
    *PROBES,
)


def _point(dice):
    return dice.choice(("latest", "latest", "latest", "earlier", "earlier", "wrong", "too early"))


def _harm(dice):
    kinds = ("part", "part", "state", "snapshot", "manifest")
    harm = dice.choice(
        ("expire:oldest", "expire:oldest", *(f"{how}:{one}" for how in ("damage", "expire") for one in kinds))
    )
    before = dice.choice((["wait"], ["snapshot:all", "traffic", "wait"]))
    after = dice.choice(([], ["tidy"], ["repair"], ["restart_archiver", "traffic", "wait"]))
    return [*before, harm, *after, dice.choice((*PROBES, "probe:verify", "copy:latest", "replace:latest"))]


def _outage(dice):
    during = dice.choice(
        (["trim"], ["wait"], ["snapshot"], ["replace:latest"], ["replace:all stores"], ["copy:latest"])
    )
    return [
        f"outage:{dice.choice(('down', 'first', 'flaky'))}",
        "traffic",
        *during,
        "heal",
        dice.choice(PROBES),
    ]


def _other_stores(dice):
    change = dice.choice(
        ("second_copy", "second_copy:same", *(f"change_stores:{one}" for one in ("add", "move", "remove")))
    )
    return [change, "traffic", dice.choice(("trim", "trim:now", "wait")), dice.choice(PROBES)]


def _keys(dice):
    return dice.choice(
        (
            [
                "wait",
                "new_key",
                "traffic",
                "snapshot:all",
                "wait",
                f"{dice.choice(PROBES[:2])} with the new key",
            ],
            ["wait", "plain_replica"],
            [
                "snapshot:all",
                "wait",
                "new_key",
                "traffic",
                "encrypt",
                dice.choice(("lose_disk", "copy:oldest")),
            ],
        )
    )


def _replacement(dice):
    before = dice.choice(([], ["wait"], ["wait"], ["wait", "stop_archiver"]))
    return [
        *before,
        f"replace:{dice.choice((_point(dice), _point(dice), 'killed'))}",
        "traffic",
        *dice.choice(([], ["replace_again"], ["regret", "traffic"])),
    ]


def _contest(dice):
    again = dice.choice(([], [], ["withdraw:skipping", "replace:latest"]))
    return ["wait", f"contest:{dice.choice(('rival', 'founder', 'withdrawal'))}", "traffic", *again]


def _disaster(dice):
    return ["traffic", "wait", f"disaster:{dice.choice((_point(dice), 'same address'))}", "traffic"]


def _deletion(dice):
    before = dice.choice(([], ["outage:down"], ["outage:flaky"], ["stop_archiver"], ["wait", "expire:part"]))
    return ["ready", *before, "traffic", "delete", "traffic"]


def _damaged_note(dice):
    kind = dice.choice(("origin", "reservation", "replacement"))
    return [
        "wait",
        dice.choice(("replace:latest", "replace:all stores")),
        "traffic",
        "wait",
        f"damage_note:{kind}",
    ]


def _generations(dice):
    first = dice.choice(("disaster:latest", "replace:latest"))
    again = dice.choice(("copy:oldest", "copy:inherited", "disaster:inherited", "replace:inherited"))
    return ["traffic", "snapshot:all", "traffic", "wait", first, "traffic", "wait", again]


def _twice(dice):
    return ["wait", *dice.choice((["copy:latest", f"copy:{_point(dice)}"], ["race"]))]


def _namesake(dice):
    return [
        "snapshot",
        "traffic",
        "gateway",
        "traffic",
        "gateway",
        "traffic",
        dice.choice(("drill", "lose_disk")),
    ]


def _lost_tail(dice):
    loss = dice.choice(("lose_tail", "lose_tail:disks", "lose_tail:running"))
    return ["wait", loss, "traffic", "wait", dice.choice((*PROBES, "copy:latest"))]


def _age(dice):
    quiet = [f"quiet:{dice.choice(('hours', 'days', 'years'))}" for _ in range(2)]
    return [
        dice.choice(("traffic:busy", "traffic")),
        quiet[0],
        "traffic",
        quiet[1],
        dice.choice((*PROBES, "copy:earlier")),
    ]


def _lost_replica(dice):
    return [
        dice.choice(("traffic:busy", "promote", "snapshot")),
        "trim",
        dice.choice(("lose_disk", "new_service")),
    ]


def _chain(dice):
    harm = dice.choice(([], [], ["expire:link"], ["damage:link"]))
    return [
        "promote",
        "wait",
        *dice.choice(([], ["expire:snapshots"])),
        *harm,
        dice.choice((*PROBES, "lose_disk")),
    ]


def _sites(dice):
    """Move the cluster to the other site and back, by failovers and planned switchovers."""
    moves = ("failover:behind", "failover:behind", "failover:ahead", "failover:empty", "replace:all stores")
    between = ("traffic", "traffic", "promote", "snapshot:all", "gateway", "trim", "new_key", "quiet:days")
    words = []
    for _ in range(dice.randint(1, 3)):
        meanwhile, move = dice.choice(between), dice.choice(moves)
        question = dice.choice(("ask_secondary", "ask_secondary", "ask_secondary:outage", "traffic"))
        words += dice.choice(([meanwhile, move], ["secondary", meanwhile, question, move]))
    return words


def _return(dice):
    """Let a site or a store come back after a time in which things have changed."""
    before = dice.choice(
        ([], [], ["snapshot:all"], ["outage:down"], ["stop_archiver"], ["change_stores:add"])
    )
    returns = (
        "comeback",
        "comeback",
        "comeback:cut off",
        "blackout",
        "blackout:all",
        "miss_move",
        "withdraw",
    )
    return [*before, "traffic", dice.choice(returns), "traffic", dice.choice((*PROBES, "regret", "blackout"))]


def _rot(dice):
    """Harm stored log before an automatic trim, and after it."""
    before = dice.choice(([], [], ["quiet:hours"], ["restart_archiver"], ["outage:flaky"], ["snapshot:all"]))
    after = dice.choice(([], ["damage:oldest", "scrub"], ["damage:part", "scrub"]))
    return [*before, f"rot:{dice.choice(('damage', 'lose'))}", *after, dice.choice(PROBES)]


def _long_shot(dice):
    """Return steps that some faults need, and that the other episodes hardly ever combine."""
    return dice.choice(
        (
            ["wait", "disaster:latest", *["quiet:hours"] * 5],
            ["traffic:busy", "copy:latest"],
            ["trim", "expire:oldest", "gateway"],
            ["wait", "traffic", "trim", "expire:middle", "restart_archiver", "wait", "ready"],
        )
    )


EPISODES = (
    *(_harm, _harm, _outage, _other_stores, _keys, _replacement, _replacement, _disaster),
    *(_generations, _twice, _lost_tail, _age, _age, _lost_replica, _contest, _namesake),
    *(_deletion, _damaged_note, _long_shot),
)


KNOWN = {
    -1: ("traffic, backup, traffic, wait, traffic, trim, stop_archiver, expire:middle, copy:latest", {}),
    -2: ("backup, traffic, wait, copy:too early", {}),
    -3: ("trim:now, promote, trim:now, new_service, backup, trim, lose_disk", {}),
    -4: ("backup, traffic, wait, second_copy", {}),
    -5: ("backup, wait, outage:down, traffic, wait, traffic, wait, wait", {}),
    -6: ("backup, traffic:busy, copy:latest", {}),
    -7: ("backup, traffic:busy, quiet:hours, quiet:hours", {}),
    -8: ("backup, traffic, wait, copy:latest, race", {}),
    -9: ("backup, wait, replace:latest", {}),
    -10: ("backup, wait, outage:first, replace:all stores", {"stores": 2}),
    -11: ("backup, wait, replace:killed", {}),
    -12: ("backup, wait, withdraw", {}),
    -13: (
        "backup, traffic, wait, traffic, wait, damage:oldest, restart_archiver, wait, traffic, wait, wait",
        {},
    ),
    -14: ("backup, traffic, wait, lose_tail, traffic, wait", {}),
    -15: ("backup, traffic, snapshot, traffic, wait, disaster:latest, wait, disaster:oldest", {}),
    -16: (
        "backup, traffic, wait, new_key, snapshot, wait, probe:verify with the new key",
        {"is_encrypted": True},
    ),
    -17: ("backup, wait, change_stores:move", {}),
    -18: ("backup, traffic, trim, expire:oldest, new_service", {}),
    -19: ("trim:now, promote, trim:now, backup", {}),
    -20: ("backup, wait, disaster:same address", {}),
    -21: ("backup, snapshot, wait, damage:manifest, tidy", {}),
    -22: ("backup, trim, expire:oldest, gateway", {}),
    -23: (
        "backup, wait, disaster:latest, quiet:hours, quiet:hours, quiet:hours, quiet:hours, quiet:hours",
        {},
    ),
    -24: ("backup, wait, plain_replica", {"is_encrypted": True}),
    -25: (
        "backup, snapshot, wait, replace:latest, wait, new_key, encrypt, lose_disk, copy:oldest",
        {"is_encrypted": True, "stores": 2},
    ),
    -26: ("backup, traffic, wait, traffic, wait, damage:oldest, expire:middle, repair, copy:oldest", {}),
    -27: ("backup, traffic, wait, lose_tail:disks", {}),
    -28: ("backup, traffic, wait, lose_tail:running", {}),
    -29: ("backup, wait, ready, outage:down, traffic, delete", {}),
    -30: ("backup, traffic, wait, traffic, trim, expire:middle, restart_archiver, wait, ready", {}),
    -31: ("backup, wait, replace:latest, wait, damage_note:origin", {}),
    -32: ("backup, wait, replace:latest, wait, damage_note:replacement", {}),
    -33: ("backup, wait, ready, delete", {"delay_s": 0.5}),
    -34: ("backup, traffic, wait, damage:oldest, ready", {}),
    -35: (
        "backup, traffic, promote, wait, expire:snapshots, expire:link, probe:verify, probe:status",
        {"has_tables": True},
    ),
    -36: ("backup, traffic, failover:behind", {"stores": 2}),
    -37: ("backup, traffic, failover:ahead", {"stores": 2}),
    -38: (
        "backup, traffic, promote, failover:behind, replace:all stores, failover:empty",
        {"stores": 2, "has_tables": True, "is_encrypted": True},
    ),
    -39: ("backup, traffic, secondary, promote, ask_secondary, replace:all stores", {"stores": 2}),
    -41: ("backup, traffic, wait, secondary, wait, new_key, traffic, ask_secondary", {}),
    -42: (
        "backup, traffic, wait, quiet:days, expire:snapshots, damage:oldest, secondary, ask_secondary",
        {},
    ),
    -43: ("backup, wait, withdraw:skipping, replace:latest", {"stores": 2}),
    -44: ("backup, traffic, comeback", {}),
    -45: ("backup, traffic, comeback:cut off", {"stores": 2}),
    -46: ("backup, wait, replace:latest, regret", {}),
    -47: ("backup, traffic, wait, miss_move, traffic, probe:verify", {"stores": 2}),
    -48: ("backup, wait, blackout, blackout:all, outage:down, blackout", {"stores": 2}),
    -49: ("backup, traffic, wait, rot:damage, traffic, rot:lose, probe:verify", {}),
    -50: ("backup, traffic, wait, trim, damage:oldest, scrub", {}),
    -100: ("backup, traffic, wait, lose_tail", {}),
}
"""Steps and setting of the negative seeds: a short history for each fault that backups once had."""


def plan(seed):
    """Return the setting and the steps of a seed."""
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    if seed in KNOWN:
        words, setting = KNOWN[seed]
        return Setting(seed, **setting), [parse(word, dice.getrandbits(32)) for word in words.split(", ")]
    setting = Setting(
        seed,
        stores=dice.choice((1, 1, 2)),
        latency_s=dice.choice((0.0, 0.001, 0.01)),
        page_names=dice.choice((3, 10, 1000)),
        is_locked=dice.random() < 0.1,
        is_encrypted=dice.random() < 0.3,
        delay_s=dice.choice((0.1, 0.1, 0.5)),
        window_days=dice.choice((0, 0, 3, 30)),
        has_tables=seed % 3 == 0,
    )
    extras, extra_share = dice.sample(FAULTS, 2) + dice.sample(CHORES, 4), dice.choice((0.05, 0.15, 0.3))
    late = (
        ["trim:now", "promote", "trim:now"],
        ["trim:now", "promote", "trim:now", "new_service", "backup", "trim"],
    )
    words = ["traffic", *dice.choice(([], [], [], ["new_service"], *late)), "backup", "traffic"]
    episodes = dice.choices(EPISODES, k=dice.randint(1, 2))
    if seed % 4 == 2:
        setting, episodes[dice.randrange(len(episodes))] = setting._replace(stores=2), _sites
    for episode in episodes:
        for word in episode(dice):
            while dice.random() < extra_share:
                words.append(dice.choice(extras))
            words.append(word)
    if setting.has_tables:
        words += _chain(random.Random(f"chain {seed}"))  # noqa: S311
    if seed % 3 == 1:
        words += _return(random.Random(f"return {seed}"))  # noqa: S311
        setting = setting._replace(stores=2) if "miss_move" in words else setting
    if seed % 5 == 0:
        words += _rot(random.Random(f"rot {seed}"))  # noqa: S311
    return setting, [parse(word, dice.getrandbits(32)) for word in words]
