"""The seed decides the setting of a history of clusters and its steps, in the way of `life.steps`."""

import random
from typing import NamedTuple

from life.steps import parse
from support.operator.sidecars import has_sidecars


class Setting(NamedTuple):
    """What stays the same during a history.

    Attributes:
        machines: Kubernetes nodes at the beginning.
        has_volumes: Whether members use claims and the pod network, so that they are not pinned.
        moves: Whether they are pinned nevertheless, as by default, and take volumes of one zone to other nodes.
        catch_up_ticks: Ticks from the start of a member until it has caught up.
        has_backup: Whether the clusters have an object store, which they share.
        has_sidecars: Whether a service mesh adds a proxy to each pod.
        sites: Number of zones of a zone-redundant cluster whose leader has a zone; 0 for an ordinary cluster.
    """

    seed: int
    replicas: int = 3
    machines: int = 3
    has_volumes: bool = False
    replaces_lost: bool = True
    replace_after_s: int = 0
    member_timeout_s: int = 600
    catch_up_ticks: int = 1
    has_backup: bool = False
    has_sidecars: bool = False
    sites: int = 0
    moves: bool = False


FAULTS = (
    "crash",
    "fail",
    "fail:busy",
    "drain",
    "drain:busy",
    "lose_disk",
    "lose_node",
    "lose_node:busy",
    "operator:killed",
    "operator:killed",
    *(
        f"delete:{one}"
        for one in ("Pod", "StatefulSet", "PodDisruptionBudget", "record", "config", "resource")
    ),
)
REQUESTS = ("upgrade", "restart", "scale:1", "scale:3", "scale:5", "replace", "add_node", "second")
_BAD_UPGRADES = tuple(f"upgrade:{one}" for one in ("missing", "crashing", "lagging", "diverging"))


def _disturbed(dice):
    request = dice.choice((*REQUESTS[:6], "upgrade", dice.choice(_BAD_UPGRADES), dice.choice(_BAD_UPGRADES)))
    return [request, "wait", dice.choice(FAULTS), dice.choice(("wait", "settle")), "heal"]


def _upgrade(dice):
    state = dice.choice(("Pulling", "Restarting", "Restarting", "Comparing", "Transferring"))
    fault = dice.choice(
        (["drain:busy"], ["fail:busy"], ["lose_disk"], ["operator:away", "wait", "wait:long"])
    )
    return ["upgrade", f"until:{state}", *fault, "operator:back", "settle", "heal"]


def _trial(dice):
    image, loss = dice.choice(("lagging", "diverging")), dice.choice(("lose_disk", "lose_node"))
    return [f"upgrade:{image}", "until:Restarting", "wait:one", loss, dice.choice(("wait", "settle"))]


def _loss(dice):
    loss = dice.choice(("lose_disk", "lose_disk", "lose_node", "fail"))
    then = dice.choice(
        (["replace:unwell"], ["add_node"], ["add_node", "replace:unwell"], [dice.choice(REQUESTS)])
    )
    return [loss, "wait:one", *then, dice.choice(("wait", "settle"))]


def _absence(dice):
    during = dice.sample((*FAULTS, *REQUESTS), 2)
    return [
        dice.choice(REQUESTS),
        "wait",
        "operator:away",
        *during,
        "wait",
        "wait:long",
        "operator:back",
        "wait",
    ]


def _renewal(dice):
    return [*dice.choice(([], [], ["upgrade"], ["scale:5"], ["operator:killed"])), "renew_nodes", "wait"]


def _resizing(dice):
    first, second = dice.choice(((1, 3), (1, 3), (5, 3), (5, 1)))
    return [
        f"scale:{first}",
        dice.choice(("wait", "settle")),
        f"scale:{second}",
        dice.choice(("wait", "settle")),
    ]


def _disaster(dice):
    before = dice.choice(([], [], ["store:down"], ["operator:killed"], ["second"]))
    during = dice.choice(([], ["delete:Pod"], ["delete:resource"], ["upgrade"], ["operator:killed"]))
    decision = dice.choice(
        (
            ["decide:restore"],
            ["decide:ignore"],
            [
                "store:down",
                "decide:restore",
                "wait",
                "decide:revert",
                dice.choice(("delete:resource", "restart")),
            ],
        )
    )
    return [
        *before,
        "lose_namespace",
        "wait:one",
        *during,
        "settle",
        "heal",
        "wait",
        *decision,
        "wait",
        "heal",
    ]


EPISODES = (_disturbed, _disturbed, _upgrade, _trial, _loss, _absence, _renewal, _resizing)


def plan(seed):
    """Return the setting and the steps of a seed."""
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    replicas = dice.choice((1, 3, 3, 3, 3, 3, 3, 5))
    setting = Setting(
        seed,
        replicas=replicas,
        machines=max(3, replicas) + dice.choice((0, 0, 1, 2, 3)),
        has_volumes=dice.random() < 0.2,
        replaces_lost=dice.random() < 0.7,
        replace_after_s=dice.choice((0, 0, 0, 60)),
        member_timeout_s=dice.choice((60, 600)),
        catch_up_ticks=dice.choice((1, 1, 2)),
        has_backup=seed % 8 == 4,
        has_sidecars=has_sidecars(seed),
    )
    words = dice.choice(
        [[]] * 7 + [["second"], ["second", "operator:killed"], ["operator:killed", "wait:one"]]
    )
    words = [*words, "settle" if dice.random() < 0.9 else "wait:one"]
    for episode in dice.choices(EPISODES, k=dice.choice((1, 1, 2))):
        for word in episode(dice):
            if dice.random() < 0.15:
                words.append(dice.choice((*FAULTS, *REQUESTS, "wait:one")))
            words.append(word)
    if dice.random() < 0.15:
        words += ["lose_disk:most", "wait"]
    elif seed % 10 == 0:
        words += ["heal", "settle", dice.choice(("readdress", "readdress:all")), "settle"]
    for _ in range(dice.choice((1, 2)) if setting.has_backup else 0):
        words += [*_disaster(dice), "settle"]
    steps = [parse(word, dice.getrandbits(32)) for word in words]
    if seed % 16 == 12 and seed % 9 != 8 and seed % 13 not in (9, 12):
        steps += _secondary(random.Random(f"secondary {seed}"))  # noqa: S311
    setting = setting._replace(moves=setting.has_volumes and seed % 4 != 0 and seed % 13 not in (9, 12))
    if (seed % 7 == 3 and not setting.has_volumes) or (seed % 2 and setting.moves):
        steps[1:1] = _new_namespace(random.Random(f"namespace {seed}"))  # noqa: S311
    if seed % 11 == 7:
        steps[1:1] = _crash_loop(random.Random(f"crash loop {seed}"))  # noqa: S311
    if seed % 4 == 2:
        _mix_in_application(dice, steps)
    if seed % 9 == 8:
        _mix_in_learners(dice, steps)
    if seed % 13 in (9, 12):
        return _in_sites(dice, setting, steps)
    return setting, steps


def _new_namespace(dice):
    """Delete the namespace at some moment of a request, and apply the manifest again."""
    words = [
        "settle",
        dice.choice(REQUESTS[:6]),
        *["wait:one"] * dice.randint(0, 4),
        "delete_namespace",
        "settle",
    ]
    return [parse(word, dice.getrandbits(32)) for word in words]


def _crash_loop(dice):
    """Let members crash again and again during an upgrade, whatever their image."""
    upgrade = dice.choice(("upgrade", "upgrade:diverging", "upgrade:diverging", "upgrade:lagging"))
    crashes = ["crash:again"] * dice.randint(1, 2)
    words = [
        "settle",
        upgrade,
        "until:Restarting",
        *["wait:one"] * dice.randint(0, 1),
        *crashes,
        "wait",
        "heal",
    ]
    return [parse(word, dice.getrandbits(32)) for word in words]


def _secondary(dice):
    """Turn the site into a secondary, disturb it, and let it take over."""
    faults = ("upgrade", "restart", "scale:1", "scale:3", "renew_node", "delete:Pod", "delete:resource")
    faults += ("delete:record", "delete:config", "operator:killed", "wait:one", "readdress")
    takeover = dice.choice(
        (
            ["take_over"],
            ["take_over", "operator:killed", "wait:one", "wait:one", "restart"],
            ["store:down", "take_over", "settle", "store:up"],
            ["store:down", "take_over", "wait", "take_over:dead", "wait", "store:up"],
        )
    )
    words = ["heal", f"secondary:{dice.choice(('new', 'back'))}", "settle", *dice.sample(faults, 2), "settle"]
    return [parse(word, dice.getrandbits(32)) for word in (*words, *takeover, "settle")]


def _in_sites(dice, setting, steps):
    """Spread the cluster over two or three zones, and add an episode about them."""
    sites = dice.choice((2, 2, 3))
    words = dice.choice(
        (
            ["fail_zone", "wait", "heal"],
            ["add_node", "replace", "settle", "lose_node"],
            ["add_node", "add_node", "scale:5", "settle", "replace", "settle", "scale:4"],
            ["elect", "wait:minute", "elect", "operator:killed", "wait:minute"],
            [
                "wait:minutes",
                "elect",
                dice.choice(("upgrade", "replace", "cordon_zone")),
                "wait:minute",
                "wait",
                "heal",
            ],
            ["relabel:none", "wait", "relabel"],
        )
    )
    steps = [one._replace(what="4") if (one.kind, one.what) == ("scale", "3") else one for one in steps]
    first = [parse(word, dice.getrandbits(32)) for word in ("settle", *words, "settle")]
    return setting._replace(
        sites=sites, replicas=sites + 2, machines=sites + dice.randint(2, 3)
    ), first + steps


def _mix_in_learners(dice, steps):
    """Ask for learners early, and disturb them at any places."""
    faults = (
        "fail:learner",
        "drain:learner",
        "lose_node:learner",
        "learners:more",
        "learners:fewer",
        "learners:none",
    )
    for word in dice.sample(faults, 2):
        steps.insert(dice.randint(1, len(steps)), parse(word, dice.getrandbits(32)))
    first = ["learners:more"] * dice.randint(1, 2) + [dice.choice(("settle", "settle", "wait"))]
    steps[1:1] = [parse(word, dice.getrandbits(32)) for word in first]


def _mix_in_application(dice, steps):
    """Add the life of an application at any places, in its order. It may begin before the cluster has formed."""
    change = dice.choice((["application:upgrade", "wait"], ["application:bad", "wait"], []))
    end = dice.choice((["application:retire"], ["operator:killed", "application:retire", "wait:one"], []))
    words = [*dice.sample(("finalize", "application:deploy"), 2), "settle", *change, *end]
    places = sorted(dice.choice((0, dice.randint(0, len(steps)))) for _ in words)
    for place, word in reversed(list(zip(places, words, strict=True))):
        steps.insert(place, parse(word, dice.getrandbits(32)))
