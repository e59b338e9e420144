"""A release of all programs at once, as one `kubectl apply` makes it. Nobody plans the order: it follows from refusals.

The release adds a member to the enum in `Paid`, which wallets sends under a raised version. The other programs keep
their versions. Its revert takes the member away again, while the log still has such outputs.
"""

from dataclasses import replace

from life.application.oracle import AUDIT, PAID, READER, SHOP, WALLETS
from life.application.site import Unit
from life.story import require
from support.promotions import BRIEF

_ROUNDS_MAX = 60
_EXTRA = 9
"""Last digit of the replica in which a new image is tried."""


def release_all(history, dice, *, has_express):
    """Start all candidates, and let each take over as soon as it may."""
    site, active = history.site, history.active(WALLETS)

    def edited(image):
        return replace(image, has_express=has_express)

    history.head = edited(history.head)
    works = {
        WALLETS: _switch(history, edited(site.of(WALLETS, active)[0].image), active),
        READER: _replace_reader(history, edited(site.reader_image)),
        **{name: _roll(history, name, edited) for name in (SHOP, AUDIT)},
    }
    for _ in range(_ROUNDS_MAX):
        for name in dice.sample(sorted(works), dice.randint(1, len(works))):
            if next(works[name], "done") == "done":
                del works[name]
        if not works:
            return
        history.customer.pay("publish", dice.randint(20, 60))
        if dice.random() < 0.05:
            dice.choice((history.cut, history.restart_node))()
        history.ground.run(dice.choice((0.05, 0.6, 1.2)))
        history.check()
    require(False, "allowed releases get through", f"{sorted(works)} still wait: {site.status()}")


def _switch(history, image, active):
    site = history.site
    if image.has_express:
        version = 1 + max(number for name, number in site.images if name == WALLETS)
        options = ["--expect", "Paid=intended", "--expect", f"{PAID}=intended"]
        site.deploy(WALLETS, version, replace(image, migration=("", 0)), *options)
        words = ["promote", WALLETS, "--version", version, *BRIEF]
    else:
        # The replicas of the version before have stayed, as standbys.
        version, words = (
            max(one.version for one in site.of(WALLETS) if one.version < active),
            ["rollback", WALLETS],
        )
    while history.active(WALLETS) != version:
        yield
        site.run("service", *words, "--wait", 4)
    if not image.has_express:
        site.remove(WALLETS, active)


def _roll(history, service, edited):
    site, version = history.site, history.active(service)
    units = site.of(service, version)
    extra = Unit(service, version, 10 * version + _EXTRA, edited(units[0].image), units[0].words)
    site.install(extra)
    while not extra.process.is_ready:
        yield
    for unit in units:
        unit.process.stop()
        unit.image = extra.image
        site.start(unit)
        while not unit.process.is_ready:
            yield
    extra.process.stop()
    site.units.remove(extra)
    site.wipe(extra)


def _replace_reader(history, image):
    site = history.site
    host, loop = site.try_reader(image)
    while host.state == "starting":
        yield
    loop.kill()
    site.stop_reader()
    site.start_reader(image)
