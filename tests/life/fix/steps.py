"""What a seed stands for: a setting, and a list of steps. `History` has a method for each step."""

from typing import NamedTuple

from life.edges.ground import dice_of


class Setting(NamedTuple):
    """What stays the same during a history.

    Attributes:
        hop_s: Mean delay between two processes.
        window: Messages in the window of a gateway's session.
        records: Limit on the records of one counterparty in flight.
        rate: Limit on the orders of one counterparty per second; 0 for none.
        period_s: When the period of the first counterparty ends; 0 without a schedule.
        has_old_code: Whether some gateways lack the second mapping, which no session then uses.
    """

    seed: int
    gateways: int = 2
    peers: int = 2
    hop_s: float = 0.001
    timeout_s: float = 2.4
    window: int = 8192
    records: int = 128
    socket_bytes: int = 65_536
    part_bytes: int = 1000
    rate: int = 0
    period_s: int = 0
    has_old_code: bool = False


class Step(NamedTuple):
    """One event. Its own dice choose the details, so that leaving out other steps changes it little."""

    name: str
    dice: int = 0

    def __str__(self):
        return self.name


_WEIGHTS = {
    "burst": 6,
    "wait": 3,
    "crash": 6,
    "stale files": 1,
    "restart": 2,
    "hand over": 2,
    "election": 4,
    "stall": 4,
    "interlude": 1,
    "refusal": 5,
    "full log": 1,
    "ban": 1,
    "break": 4,
    "garble": 3,
    "slow reader": 2,
    "slow service": 1,
    "notices": 5,
    "refused reject": 1,
    "halt": 1,
    "away": 2,
    "log out": 1,
    "reset": 2,
    "ask again": 3,
    "stranger": 1,
    "terms": 3,
    "newcomer": 1,
    "hold": 1,
    "removal": 1,
    "one sided reset": 1,
    "outage": 1,
    "abandoned logon": 1,
    "deaf end": 1,
    "hasty reset": 1,
    "steady flow": 2,
    "damage": 2,
    "trim": 1,
    "altered code": 1,
    "failing mapping": 1,
    "restore": 2,
}


FOCUSED = {
    "orders": ("burst, away, ask again, wait", {}),
    "stranger": ("away, stranger, wait", {"peers": 1}),
    "refusals": ("refusal, refusal, refusal, refusal, election, election", {}),
    "lease": ("stall, burst, stall, burst, stall", {}),
    "absence": ("away, wait, away, wait", {"peers": 3}),
    "interlude": ("interlude, wait, break, wait", {"peers": 3}),
    "slow reader": ("slow reader, burst, burst", {"socket_bytes": 300}),
    "stopped gateway": ("steady flow, steady flow, stall, wait", {"peers": 1, "gateways": 1, "rate": 20}),
    "altered code": ("burst, wait, altered code", {"gateways": 1}),
    "failing mapping": ("failing mapping, burst, wait", {"gateways": 1}),
    "lost files": ("terms, terms, burst, wait, damage, damage, damage", {"gateways": 1, "peers": 1}),
    "restore": ("burst, slow service, restore", {"gateways": 1}),
    "two restores": ("burst, restore, wait, restore", {"gateways": 1}),
    "lost session": ("newcomer, wait, burst, restore", {"gateways": 1, "peers": 1}),
    "lost period": ("burst, wait, wait, restore", {"gateways": 1, "peers": 1, "period_s": 5}),
    "lost history": ("burst, burst, wait, restore, burst, wait, stale files", {"gateways": 1, "peers": 1}),
    "end of a period": ("steady flow, steady flow, outage, burst", {"peers": 1, "period_s": 3}),
    "logout": ("steady flow, hold, hold, hold", {"peers": 1, "hop_s": 0.02}),
    "absent reset": (
        "hasty reset, wait, damage, damage, damage",
        {"peers": 2, "socket_bytes": 300},
    ),
    "one-sided reset": ("one sided reset", {"gateways": 1, "peers": 2}),
    "deaf end": ("deaf end", {"peers": 1, "period_s": 3}),
    "abandoned logon": ("abandoned logon", {"peers": 1}),
    "small parts": ("hasty reset, wait, damage, damage, damage", {"peers": 1, "part_bytes": 1}),
    "old code": ("burst, restart, " * 7 + "burst", {"gateways": 3, "has_old_code": True}),
    "notices": ("notices, crash, notices, refused reject, notices, wait, wait", {}),
    "halt": ("halt, wait", {}),
    "slow notices": ("notices, notices, wait", {"hop_s": 0.05}),
    "crowded reset": ("burst, one sided reset", {"gateways": 1, "peers": 1, "window": 7, "hop_s": 0.004}),
    "cut resend": ("cut resend", {"peers": 1}),
    "deaf logout": ("slow reader, log out, break, reset", {"peers": 1}),
    "early report": ("early report", {"gateways": 1, "peers": 1}),
    "second reset": ("second reset", {"gateways": 1, "peers": 1}),
    "late terms": ("late terms", {"gateways": 1, "peers": 1, "period_s": 4}),
    "trimmed notices": ("notices, trim, restore", {"gateways": 1, "peers": 1}),
    "breaks": ("burst" + ", break" * 6, {"gateways": 1, "peers": 1}),
    "removal": ("burst, wait, removal", {"gateways": 1, "peers": 1}),
}
"""Short histories for the mutations. Each has `VARIANTS` negative seeds, which differ in their dice."""
VARIANTS = 100


def focused_seed(name, variant):
    """Return a seed of a focused history."""
    return -1 - VARIANTS * list(FOCUSED).index(name) - variant


def plan(seed):
    """Return the setting and the steps of a seed. Most leave out some kinds of steps, to get more of the others."""
    dice = dice_of(seed)
    if seed < 0:
        words, setting = list(FOCUSED.values())[(-1 - seed) // VARIANTS]
        return Setting(seed, **setting), [Step(name, dice.getrandbits(30)) for name in words.split(", ")]
    setting = Setting(
        seed,
        gateways=dice.choice((1, 2, 2, 3)),
        peers=dice.choice((1, 2, 3)),
        hop_s=dice.choice((0.0003, 0.001, 0.004)),
        window=dice.choice((7, 40, 8192, 8192)),
        records=dice.choice((2, 8, 128)),
        socket_bytes=dice.choice((300, 2000, 65_536)),
        part_bytes=dice.choice((1, 600, 3000, 512 << 10)),
        rate=dice.choice((0, 0, 0, 20)),
        period_s=dice.choice((0, 0, dice.randint(5, 25))),
        has_old_code=dice.random() < 0.2,
    )
    names = ["burst", *dice.sample(sorted(_WEIGHTS), dice.choice((4, 8, 16, len(_WEIGHTS))))]
    chosen = dice.choices(names, [_WEIGHTS[name] for name in names], k=dice.randint(8, 30))
    return setting, [Step(name, dice.getrandbits(30)) for name in chosen]
