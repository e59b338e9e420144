"""Plays a story of deployments with the application of `life.application`, on the stepped cluster."""

from life import search
from life.application.history import History
from life.application.images import Image
from life.application.steps import Setting, Step
from sequencer.admin import Admin
from support.promotions import BRIEF

FIRST, MEMBER, VERSIONED = Image(), Image(kinds=3), Image(form="versioned")
WIDE = Image(paid_memo=30)


class Scene(History):
    """The application, with the steps of a deployment."""

    @property
    def admin(self):
        """Return an `Admin` of the cluster."""
        return Admin(self.ground.cluster.connection, environment=self.ground.cluster.environment)

    def start(self, service, version, image, *options):
        """Start a version, and give it a payment to compare."""
        self.site.deploy(service, version, image, *options)
        assert self.ground.run(
            5.0, lambda: all(one.process.is_ready for one in self.site.of(service, version))
        )
        self.customer.pay("call", 7)
        self.ground.run(0.2)

    def switch(self, verb, service, *options):
        """Run `service VERB`."""
        gates = (*BRIEF, "--min-messages", 0, "--accept=newer-outputs") if verb == "promote" else ()
        return self.site.run("service", verb, service, *gates, *options)

    def succeeds(self, *words):
        """Require that a switch succeeds."""
        result = self.switch(*words)
        assert result.code == 0, result.text

    def refusal(self, *words):
        """Require that a switch is refused, and return the reason."""
        result = self.switch(*words)
        assert result.is_refused, result.text
        return " ".join(result.text.split())

    def replace_reader(self, image):
        """Restart the reader with an image."""
        self.site.stop_reader()
        self.site.start_reader(image)
        self.ground.run(1.0)

    def pay_newest(self, image):
        """Pay with the newest kind of an image, and require that no program has trouble."""
        self.customer.image = image
        self.customer.pay("chain", 11, kind=image.kinds - 1)
        assert not self.troubles()

    def restart_all(self, service, image):
        """Restart all replicas of a service with an image."""
        for unit in self.site.of(service):
            unit.process.stop()
            unit.image = image
            self.site.start(unit)

    def is_ready(self, service, within_s):
        """Return whether all replicas of a service get ready in time."""
        return self.ground.run(within_s, lambda: all(one.process.is_ready for one in self.site.of(service)))


def play(story, seed=1, **setting):
    """Play a story behind a first payment, and require that it breaks no rule."""

    def told(scene, *_):
        scene.pay_newest(FIRST)
        story(scene)

    make = type("Told", (Scene,), {"told": told})
    outcome = search.play_steps(Setting(seed, **setting), [Step("told")], tells=True, make=make)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
