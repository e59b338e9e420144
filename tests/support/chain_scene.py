"""Plays stories about chains of exports with the application of `life.application`, under its oracle."""

import shutil
from dataclasses import replace
from pathlib import Path

from life import search
from life.application.history import History
from life.application.images import Image
from life.application.oracle import SHOP
from life.application.steps import Setting, Step
from sequencer._records._switch_records import (
    ExportPart,
    SwitchRecord,
    read_records,
)
from sequencer.backup._exports import BaseFinder, export_problem
from sequencer.object_store import ObjectStore
from sequencer.state_machine.exports import parent_of
from sequencer.types import service_id
from support.promotions import BRIEF

FIRST = Image(has_tables=True)
WIDER = replace(FIRST, renamed=(SHOP,)).continuing(SHOP, 1, FIRST)


class Scene(History):
    """The steps of a story, and what it looks at."""

    def trade(self, seconds=1.2):
        """Let a customer pay for a while."""
        for _ in range(int(seconds / 0.3)):
            self.customer.pay("chain", 7)
            self.ground.run(0.3)

    def start_canary(self, image=WIDER, version=2):
        """Start another version of the shop, and give it messages to compare."""
        self.site.deploy(SHOP, version, image)
        self.trade(3)

    def switch(self, verb, service=SHOP):
        """Promote or roll back, which must succeed."""
        result = self.site.run("service", verb, service, *BRIEF * (verb == "promote"))
        assert result.code == 0, result.text
        self.trade(0.6)

    def records(self, service):
        """Return the typed records of a service."""
        return [one for *_, one in read_records(self.ground.cluster.log.data, 0, service=service_id(service))]

    def last_switch_is_link(self, service=SHOP):
        """Return whether the last switch has exported only changed rows."""
        records = self.records(service)
        behind = records[max(at for at, one in enumerate(records) if isinstance(one, SwitchRecord)) :]
        return parent_of([one for one in behind if isinstance(one, ExportPart)][-1].data) is not None

    def links(self, epoch=1):
        """Return the stored exports of the shop's chains."""
        return sorted(Path(self.ground.store).glob(f"clusters/*/services/{service_id(SHOP)}/links/{epoch}/*"))

    def base_problem(self, *, reads):
        """Return why the shop's base cannot be restored; empty if it can."""
        cluster = self.ground.cluster
        base = BaseFinder(service_id(SHOP)).read(cluster.log.data, 0)[-1]
        return export_problem([ObjectStore(self.ground.store)], cluster.connection.cluster, base, reads=reads)

    def restart_from_nothing(self, version):
        """Restart a version of the shop without any snapshot."""
        for folder in Path(self.ground.store).glob(f"clusters/*/services/{service_id(SHOP)}/*"):
            if folder.name not in ("links", "exports"):
                shutil.rmtree(folder)
        for unit in self.site.of(SHOP, version):
            unit.process.kill()
            self.site.wipe(unit)
        for unit in self.site.of(SHOP, version):
            self.site.start(unit)
        assert self.ground.run(5.0, lambda: all(one.process.is_ready for one in self.site.of(SHOP, version)))


def play(story, seed=1):
    """Play a function that takes a `Scene`, and require that the oracle finds nothing."""

    def told(scene, *_):
        scene.trade(3)
        story(scene)

    setting = Setting(seed, replicas=2, has_store=True, has_tables=True)
    outcome = search.play_steps(
        setting, [Step("told")], tells=True, make=type("Told", (Scene,), {"told": told})
    )
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
