"""Plays the steps of one history, feeds the oracle, and follows the advice of the status."""

import random
import re
import shlex
from collections import Counter
from dataclasses import replace

import msgspec
from life import shell
from life.application.customer import Customer
from life.application.images import Image, edit
from life.application.oracle import NEVER, PAID, PAY, READER, SERVICES, SHOP, WALLETS, Books, Entry
from life.application.site import Site, Unit
from life.story import Violation, require
from sequencer import errors
from sequencer._records._bodies import read_record
from sequencer.service._code_acceptance import PATIENCE_S
from sequencer.types import FrameKind, service_id
from sequencer.verdict.consents import CONDITIONS, accept_words
from sequencer.verdict.service_facts import DISPUTED_ANSWERS
from support.promotions import with_brief

_NAMES = {service_id(name): name for name in SERVICES}
_TOLD = (FrameKind.SKIP, FrameKind.PROMOTE, FrameKind.DIVERGENCE_REPORT, FrameKind.OUTPUT_END)
_PAUSES_S = (0.1, 1.3, 3.0, 8.0)
"""Waits for the books, between which the administrator looks at the status."""
_HALTS = ("halted", "diverged", "reader_stopped")

_ROUNDS_MAX = 8
"""Rounds of advice in a row that may fail to move a cent."""
_REPAIRS_MAX = 150
_FIRST = re.compile(r"Deploy (?:service|reader) (\w+) first")
_CONVERTS_OTHERWISE = "Put the `@migrates` methods back"
_MIGRATE = "Convert attributes in a method marked with `@migrates`"
_KEEP_HANDLER = "would lose waiting messages of type Closed. Keep the handlers"
_DEFAULT = re.compile(r"`Pay.cents` has another default than (\d+)")
_CONFLICT = re.compile(r"nevertheless, pass `--accept ('[^']+')")


def dice_of(seed):
    """Return a source of random choices."""
    return random.Random(seed)  # noqa: S311  # a test must be repeatable


class Player:
    """The life of one application. `History` adds the steps.

    Attributes:
        head: The newest image of the project.
    """

    def __init__(self, ground):
        setting, self.ground, self.story = ground.setting, ground, ground.story
        self.books, self.site = Books(is_lenient=setting.is_lenient), Site(ground)
        self.counts, self._rows = self.books.counts, 0
        first = edit(
            Image(is_lenient=setting.is_lenient, has_tables=setting.has_tables),
            setting.first_edit,
            dice_of(setting.seed),
        )
        self.head, self.books.is_faulty = first.image, first.is_faulty
        self.customer = Customer(ground, self.head, self.books.payments)

    def play(self, steps):
        """Play all steps, and then follow the advice until no cent waits.

        Raises:
            Violation: A property is broken.
        """
        self.story.tell("the first deployment", depth=0)
        self.site.run("service", "expect", *SERVICES, "--reader", READER)
        for service in SERVICES:
            self.site.deploy(service, 1, self.head)
        self.site.start_reader(self.head)
        self.ground.run(5.0, lambda: all(one.process.is_ready for one in self.site.units))
        for step in steps:
            self.story.tell(str(step), depth=0)
            getattr(self, step.kind)(step.what, dice_of(step.dice))
            self.check()
        self.story.tell("the end: all timers fall due, and a last payment shows each total", depth=0)
        self.site.free_disks()
        dice = dice_of(self.ground.setting.seed)
        self.repair("", dice)
        if any(0 < one.delay_s < NEVER for one in self.books.payments.values()):
            self.ground.jump(100)
        self.customer.pay("publish", 1)
        self.repair("", dice)
        self._check_calls()
        self.books.check_fates()
        self.counts["histories without a faulty edit"] += not self.books.is_faulty

    # The oracle.

    def read(self):
        """Give the oracle the new frames, and the reader's new rows."""
        for frame in self.ground.read_frames():
            source, time_s = _NAMES.get(frame.source_id, "client"), self.ground.seconds(frame.timestamp_ns)
            if frame.kind == FrameKind.OUTPUT or (frame.kind, frame.schema_id) == (FrameKind.MESSAGE, PAY):
                fields = msgspec.msgpack.decode(frame.payload)
                text = f"log {frame.at}: {source} {frame.schema_id} {fields} cause={frame.cause}"
                self.story.tell(text, depth=2, at_s=time_s)
                self.books.add(Entry(frame.at, time_s, source, frame.schema_id, frame.cause, fields))
            elif frame.kind in _TOLD and source in SERVICES:
                name = (read_record(frame) or [FrameKind(frame.kind).name.lower()])[0]
                text = f"log {frame.at}: {source} {name} epoch={frame.epoch} cause={frame.cause}"
                self.story.tell(text, depth=2, at_s=time_s)
                self.counts[f"records: {name}"] += 1
        for row in self.site.table.rows[self._rows :]:
            self._rows += 1
            self.books.add_row(*row)

    def check(self):
        """Check the books so far, and that no program has ended without a reason."""
        self.read()
        self.customer.check()
        self.site.check_reader()
        for unit in () if self.books.is_faulty else self.site.units:
            require(not unit.process.error, "no halt and no notice", f"{unit.name}: {unit.process.error}")

    def _waiting(self):
        self.read()
        return self.books.waiting(self.ground.seconds(self.ground.cluster.node.wall_ns))

    def _is_settled(self):
        if self.customer.publishing or self._waiting():
            return False
        return all(one.answer or one.error for one in self.customer.calls)

    def _check_calls(self):
        for call in self.customer.calls:
            key = call.payment.key
            has_notice = any((one, key) in self.books.noticed for one in call.services)
            if call.answer is not None:
                is_right = call.answer.key == key
            else:
                is_notice = isinstance(call.error, errors.NotHandledError)
                is_halt = getattr(call.error, "kind", "") == "service_halted" and self.books.is_faulty
                is_right = call.payment.fate == "refused" or (is_notice and has_notice) or is_halt
            require(is_right, "calls get their answers", f"{call}")
            self.counts["calls"] += 1

    def troubles(self):
        """Wait until no cent waits, or the status reports each consumer that keeps one waiting; return its reports."""
        for pause_s in _PAUSES_S:
            if self.ground.run(pause_s, self._is_settled):
                return {}
            self.check()
            if not (waiting := self._waiting()):
                continue
            status = self.site.status()
            states = {name: status.get(name, {}).get("state", "unknown") for name in waiting}
            for name, state in states.items():
                require(
                    self.books.is_faulty or state not in _HALTS,
                    "no halt and no notice",
                    f"{status.get(name)}",
                )
            # Replicas are also down for a moment after a restart, and while their check waits for a running one.
            start_s = PATIENCE_S if self.ground.setting.checks_code else 1
            reported = (*_HALTS, *["down", "reader_absent"] * (self.books.is_faulty and pause_s > start_s))
            if all(state in reported for state in states.values()):
                return {name: status[name] for name in waiting}
        if waiting:
            raise Violation("no cent waits in silence", f"{dict(waiting)} wait, and the status says {states}")
        require(not self.customer.publishing, "acknowledgements are true", "a message gets no reply")
        self._check_calls()
        return {}

    # Advice.

    def repair(self, _, dice):
        """Follow the advice of the status until no cent waits."""
        self.site.free_disks()
        tries, idle, before = Counter(), 0, None
        while troubles := self.troubles():
            idle, before = (idle + 1 if before == self.books.duties else 0), dict(self.books.duties)
            require(idle < _ROUNDS_MAX, "advice works", f"{dict(self._waiting())} still wait: {troubles}")
            # A promotion makes payments of its own, which look like progress.
            require(tries.total() < _REPAIRS_MAX, "advice works", f"the repairs do not end: {troubles}")
            for name, health in troubles.items():
                self.counts[f"halts: {health['state']}"] += 1
                if name == READER:
                    self._repair_reader(health, tries[name], dice)
                else:
                    self._repair_service(health, tries[name], dice)
                tries[name] += 1

    def active(self, service):
        """Return the active version of a service."""
        return self.ground.service_status(service).version

    def correct(self):
        """Return the newest image, after its mistakes were corrected."""
        self.head = self.head.corrected()
        return self.head

    def _repair_reader(self, health, attempt, dice):
        advice = health["verdict"]["advice"]
        self.story.tell(f"{health['verdict']['text']} {advice}", depth=2)
        skips = [words for words in shell.quoted_commands(advice) if "skip" in words]
        if skips and attempt < 2 and dice.random() < 0.5:
            # It also fails if the reader obeys, and stops at the next message.
            if "nothing is skipped" not in self.site.run(*self._own_words(skips[0])).text:
                self.books.skip_row(health["status"]["problem_at"])
        elif health["state"] == "reader_absent" or "may not take the role yet" in health["verdict"]["text"]:
            self.site.start_reader(self.correct())
            if not self.ground.run(1.0, lambda: READER not in self._waiting()) and attempt:
                self.site.run("schema", "forget", READER)
        else:
            require("corrected code" in advice, "advice works", advice)
            self.site.start_reader(self.correct())
            self.ground.run(1.0, lambda: READER not in self._waiting())

    def _repair_service(self, health, attempt, dice):
        name = health["name"]
        text = "\n".join(f"  {case}: {command}" for case, command in health["remedies"].items())
        self.story.tell(f"{name} is {health['state']}: {health['why']}\n{text}", depth=2)
        ways = shell.remedies(text)
        require(ways, "advice works", f"there is none: {health}")
        # A replay can confirm the log only if one image has written it.
        ways = [way for way in ways if "force-promote" not in way[0]] or ways
        # Nobody skips message after message, if other code can handle them.
        if attempt >= 2 and attempt % 2 == 0:
            ways = [way for way in ways if "promote" in way[-1]] or ways
        for words in dice.choice(ways):
            self._follow(name, health["version"], self._own_words(words), attempt, "--no-check-code" in text)
        if any(_CONVERTS_OTHERWISE in unit.process.error for unit in self.site.of(name, self.active(name))):
            self.counts["advice: restore the migration"] += 1
            images = self.site.images[name, self.active(name)]
            if (mended := replace(images[-1], migration=images[0].migration)) not in images:
                images.append(mended)
        waiting = [
            n for one in health["warnings"] if one["code"] == "code_waits" for n in one["facts"]["replicas"]
        ]
        # A supervisor restarts the replicas that have ended, and the administrator tries the images of their version.
        for unit in self.site.of(name, self.active(name)):
            if not unit.process.is_running or unit.number in waiting:
                unit.process.kill()
                unit.image = self._image_of(name, unit.version, attempt)
                self.site.start(unit)

    def _image_of(self, service, version, attempt):
        images = self.site.images[service, version]
        if service == SHOP and {"cents", "amount"} <= {one.form for one in images}:
            # One version has read both forms. Without a snapshot, only corrected code reads that log again.
            images = list(dict.fromkeys([*images, replace(images[-1], form="both")]))
        return images[attempt % len(images)]

    def _follow(self, service, active, words, attempt, is_trusted):
        self.counts[f"advice: {' '.join(words[1 : 2 + (words[1] == 'canary')])}"] += 1
        if "MODULE:CLASS" not in words:
            is_excused = DISPUTED_ANSWERS in words and len(self.site.images[service, active]) > 1
            if self.order(words, is_repair=True) and is_excused:
                self.books.allow_jump(service)
            return
        version, number = (int(shell.option(words, flag)) for flag in ("--version", "--replica"))
        if (service, version) in self.site.images and (version <= active):
            image = self._image_of(service, version, attempt)
        else:
            self.site.remove(service, version)
            image = self.correct().continuing(service, active, self.site.images[service, active][-1])
        words = shell.without(words[1:], "--name", "--version", "--replica")
        self.site.install(Unit(service, version, number, image, words, is_trusted=is_trusted))
        # The status names one replica, and a version needs all of them.
        for more in range(1, self.site.count(service) if "start" in words else 0):
            self.site.install(Unit(service, version, 100 * version + more, image, words))

    def order(self, words, between=lambda: None, *, is_repair=False):
        """Give an order, and repeat it as its refusals advise; return whether it has succeeded.

        A repair also deploys the programs that must go first, and accepts the conflicts that remain.
        """
        waits = ["--wait", "4"] * bool({"promote", "rollback", "take-over"} & set(words))
        for pause_s in (0.05, 0.1, 1.1, 1.1):
            between()
            self.ground.run(pause_s)
            result = self.run_skip(words) if words[1] == "skip" else self.site.run(*with_brief(words), *waits)
            if not result.is_refused:
                return result.code == 0
            said = " ".join(result.text.split())
            if is_repair and "promote" in words:
                self._revise(words[2], int(shell.option(words, "--version")), said)
            if is_repair and pause_s < 0.1:
                for program in dict.fromkeys(_FIRST.findall(said)):
                    self._go_first(program)
            elif is_repair:
                words = [
                    *words,
                    *(word for one in _CONFLICT.findall(said) for word in ("--accept", *shlex.split(one))),
                ]
            quoted = map(self._own_words, shell.quoted_commands(result.text))
            # A refused skip names the command with the consent that it needs.
            words = next((one for one in quoted if words[1] == "skip" and one[:3] == words[:3]), words)
            words = [
                *words,
                *accept_words(one for one in shell.advised_consents(said, words) if one in CONDITIONS),
            ]
        return False

    def _revise(self, service, version, refusal):
        """Change the code of a canary as a refusal advises: its developer has continued the wrong image."""
        for unit in self.site.of(service, version):
            image = unit.image
            if _MIGRATE in refusal and not image.migration[0]:
                image = replace(image, migration=(service, self.active(service)))
            if _KEEP_HANDLER in refusal:
                image = replace(image, counts_closed=True)
            if default := _DEFAULT.search(refusal):
                image = replace(image, default_cents=int(default[1]))
            if image != unit.image:
                # The refused image has never answered, so nobody would later take it for the code of this version.
                known = self.site.images[service, version]
                known[:] = dict.fromkeys(image if one == unit.image else one for one in known)
                unit.process.kill()
                unit.image = image
                self.site.start(unit)

    def _go_first(self, program):
        self.counts["advice: deploy first"] += 1
        if program == READER:
            self.site.start_reader(self.correct())
            self.ground.run(0.1)
        else:
            self.promote(program, self.correct(), self.head)

    def promote(self, service, head, before):
        """Promote an image as the next version of a service; return whether that has succeeded."""
        site, active = self.site, self.active(service)
        version = 1 + max(number for name, number in site.images if name == service)
        image = head.continuing(service, active, site.images[service, active][-1])
        is_other = service == WALLETS and image.form != before.form
        expected = ["--expect", "Paid=intended", "--expect", f"{PAID}=intended"] * is_other
        site.deploy(service, version, image, *expected)
        # The canary compares only the messages behind its first export.
        self.ground.run(0.1)
        words = ["service", "promote", service, "--version", version]
        if self.order(list(map(str, words)), lambda: self.customer.pay("publish", 7)):
            site.remove(service, active)
            return True
        if site.run("service", "abort", service, "--version", version).code == 0:
            site.remove(service, version)
        return False

    def run_skip(self, words):
        """Run `service skip`, and tell the oracle. A refused skip must have no effect."""
        result = self.site.run(*words)
        if not result.is_refused:
            skip = words[2], int(words[3]), int(shell.option(words, "--timer") or 0)
            self.books.skips[skip] = result.code == 0
        return result

    def _own_words(self, words):
        return shell.without(words[1:], *self.ground.flags[::2])
