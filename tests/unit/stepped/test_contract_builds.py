"""Builds of one version replace each other, and are reverted, without a message that an active program cannot read.

The stories and their oracle work as in test_contract.py.
"""

import random

import pytest
from life import search
from life.application.history import History
from life.application.images import Image
from life.application.oracle import ANSWER, AUDIT, READER, SHOP, WALLETS
from life.application.site import Unit, module_of
from life.application.steps import Setting, parse
from support.expected import expect
from support.stepped.deployments import FIRST, MEMBER, WIDE, play


def warning(scene, service, code):
    """Return a warning about a service, and require that `sequencer status` prints it."""
    (found,) = (one for one in scene.site.status()[service]["warnings"] if one["code"] == code)
    printed = " ".join(scene.site.run("status").text.split())
    assert found["text"] in printed and found["steps"][0]["purpose"] in printed
    return found


def expect_end(scene, replica, within_s):
    """Require that a replica ends in time, with the recorded error."""
    assert scene.ground.run(within_s, lambda: replica.error)
    expect(replica.error)


def test_changed_code_under_the_same_version_takes_over_in_the_order_of_the_refusals():
    def story(scene):
        scene.restart_all(WALLETS, MEMBER)
        assert not scene.is_ready(WALLETS, 3.0)
        assert warning(scene, WALLETS, "code_waits")["facts"]["replicas"] == [10]
        health = scene.site.status()[WALLETS]
        assert health["state"] == "down"
        expect(health["why"])
        for service in (SHOP, AUDIT):
            scene.restart_all(service, MEMBER)
            assert scene.is_ready(service, 5.0)
        assert not scene.is_ready(WALLETS, 3.0)
        scene.replace_reader(MEMBER)
        assert scene.is_ready(WALLETS, 5.0)
        scene.pay_newest(MEMBER)

        scene.restart_all(SHOP, FIRST)
        assert not scene.is_ready(SHOP, 3.0)
        scene.restart_all(SHOP, MEMBER)
        assert scene.is_ready(SHOP, 5.0)

    play(story, checks_code=True)


def beside(scene, service, image):
    """Start one more replica of the first version."""
    unit = Unit(service, 1, 19, image, ["run", "MODULE:CLASS"])
    scene.site.install(unit)
    return unit.process


@pytest.mark.parametrize("seed", [1, 2])
def test_an_old_replica_ends_in_front_of_a_message_that_only_the_new_build_reads(seed):
    def story(scene):
        wide = Image(pay_memo=30, paid_memo=30)
        scene.replace_reader(wide)
        for service in (SHOP, WALLETS):
            scene.restart_all(service, wide)
            assert scene.is_ready(service, 5.0)
        (old,) = scene.site.of(AUDIT)
        new = beside(scene, AUDIT, wide)
        assert scene.ground.run(5.0, lambda: new.is_ready)
        scene.customer.pay("garbage", 1)
        scene.pay_newest(FIRST)
        scene.ground.run(35.0)
        assert old.process.is_ready
        scene.customer.image = wide
        scene.customer.pay("call", 7, memo="x" * 25)
        scene.ground.run(1.0)
        expect(old.process.error)
        assert new.is_ready
        scene.site.units.remove(old)
        new.stop()
        scene.ground.run(1.0)
        health = scene.site.status()[AUDIT]
        (remedy,) = health["remedies"]
        expect(remedy)
        assert scene.admin.service(AUDIT).builds()[-1].build in health["why"]
        scene.site.start(old)
        scene.ground.run(5.0)
        assert not old.process.is_ready
        assert next(iter(scene.site.status()[AUDIT]["remedies"])) == remedy
        old.process.kill()
        scene.site.start(scene.site.of(AUDIT)[0])

    play(story, seed, checks_code=True)


class Noting(Image):
    """The first image, with one more handler in the audit."""

    source = FIRST.source.replace(
        "class Audit(StateMachine):\n",
        "@message(schema=299)\nclass Note(Struct, frozen=True): pass\n"
        "class Audit(StateMachine):\n"
        "    @handles(Note)\n    def draw(self, note, ctx): ctx.random.bits()\n",
    )


def with_a_new_handler(scene):
    """Return the old replica of the audit, one of `Noting` beside it, and a function that tries to send a `Note`."""
    (old,), image = scene.site.of(AUDIT), Noting(build=2)
    scene.site.install(new := Unit(AUDIT, 1, 19, image, ["run", "MODULE:CLASS", "--client-schema", 299]))
    assert scene.ground.run(5.0, lambda: new.process.is_ready)

    async def publish():
        await (await scene.customer._opening).publish(module_of(image).Note())

    def is_admitted():
        task = scene.customer._loop.create_task(publish())
        assert scene.ground.run(2.0, task.done)
        assert task.exception() is None or task.exception().kind == "unknown_schema"
        return task.exception() is None

    return old, new, is_admitted


@pytest.mark.parametrize("pause_s", [0.5, 45.0])
def test_an_old_replica_that_restarts_during_a_rollout_waits_while_a_new_handler_runs(pause_s):
    def story(scene):
        old, new, is_admitted = with_a_new_handler(scene)
        declared_at = scene.admin.schemas.catalogue().position
        for _ in range(2):
            scene.ground.run(pause_s)
            old.process.stop()
            scene.site.start(old)
            assert not scene.ground.run(5.0, lambda: old.process.is_ready)
            expect(warning(scene, AUDIT, "code_waits")["text"])
        assert scene.admin.schemas.catalogue().position == declared_at
        assert is_admitted()
        assert scene.ground.run(2.0, lambda: not old.process.is_running) and new.process.is_ready
        scene.site.units.remove(old)

    play(story, checks_code=True)


@pytest.mark.parametrize("runs_beside", [True, False])
def test_a_build_without_a_field_that_clients_may_set_does_not_answer(runs_beside):
    class WithText(Image):
        source = Noting.source.replace(
            "Note(Struct, frozen=True): pass", "Note(Struct, frozen=True): text: str = ''"
        )

    def story(scene):
        (old,), words = scene.site.of(AUDIT), ["run", "MODULE:CLASS", "--client-schema", 299]
        scene.site.install(wide := Unit(AUDIT, 1, 19, WithText(build=2), words))
        assert scene.ground.run(5.0, lambda: wide.process.is_ready)
        for unit in (old,) if runs_beside else (old, wide):
            unit.process.stop()
        scene.site.units.remove(old)
        scene.ground.run(2.0)
        scene.site.install(narrow := Unit(AUDIT, 1, 18, Noting(build=3), words))
        assert not scene.ground.run(40.0, lambda: narrow.process.is_ready)
        assert warning(scene, AUDIT, "code_waits")["facts"]["replicas"] == [18]
        assert "--no-check-code" not in scene.site.run("status").text
        narrow.process.stop()
        scene.site.units.remove(narrow)
        if not runs_beside:
            scene.site.start(wide)
        assert scene.is_ready(AUDIT, 5.0)

    play(story, checks_code=True)


def test_the_declaration_of_a_new_build_stands_as_long_as_it_runs():
    def story(scene):
        with_a_new_handler(scene)
        declared_at = scene.admin.schemas.catalogue().position
        scene.ground.run(40.0)
        scene.ground.restart_node()
        scene.ground.run(40.0)
        assert scene.admin.schemas.catalogue().position == declared_at

    play(story, checks_code=True)


def test_an_abandoned_build_that_returns_is_checked_and_gets_its_message_back():
    def story(scene):
        old, new, is_admitted = with_a_new_handler(scene)
        first = scene.admin.service(AUDIT).builds()[0].build
        new.process.stop()
        scene.ground.run(35.0)
        assert not is_admitted() and scene.admin.service(AUDIT).builds()[-1].build == first
        scene.site.start(new)
        assert scene.ground.run(5.0, lambda: new.process.is_ready) and is_admitted()
        assert scene.ground.run(2.0, lambda: not old.process.is_running)
        scene.site.units.remove(old)

    play(story, checks_code=True)


def test_a_returning_build_is_refused_for_a_message_that_the_old_code_has_passed():
    def story(scene):
        old, new, is_admitted = with_a_new_handler(scene)
        new.process.stop()
        # Without the option, the loss of this handler does not withdraw its message.
        new.words = new.words[:2]
        scene.site.start(new)
        scene.ground.run(1.0)
        new.process.stop()
        scene.ground.run(35.0)
        assert is_admitted()
        scene.ground.run(0.1)
        old.process.stop()
        scene.site.start(new)
        expect_end(scene, new.process, 20.0)
        scene.site.units.remove(new)
        scene.site.start(old)
        assert scene.is_ready(AUDIT, 10.0)

    play(story, checks_code=True)


def test_a_replica_ends_in_front_of_a_message_that_the_declared_build_passes():
    def story(scene):
        old, registering, is_admitted = with_a_new_handler(scene)
        # Without the option, the loss of this handler does not withdraw its message.
        registering.process.stop()
        scene.site.units.remove(registering)
        scene.site.install(new := Unit(AUDIT, 1, 18, registering.image, ["run", "MODULE:CLASS"]))
        assert scene.ground.run(5.0, lambda: new.process.is_ready)
        scene.ground.run(1.0)
        old.process.stop()
        old.is_trusted = True
        scene.site.start(old)
        scene.ground.run(2.0)
        assert is_admitted()
        expect_end(scene, new.process, 2.0)
        assert old.process.is_ready
        scene.site.units.remove(new)

    play(story, checks_code=True)


@pytest.mark.parametrize("pause_s", [0.5, 70.0])
def test_after_an_abandoned_rollout_a_message_of_the_new_handler_is_refused_or_waits_for_it(pause_s):
    def story(scene):
        old, new, is_admitted = with_a_new_handler(scene)
        new.process.stop()
        scene.ground.run(pause_s)
        assert is_admitted() == (pause_s < 30)
        scene.ground.run(1.0)
        if pause_s < 30:
            for _ in range(2):
                scene.site.start(old)
                expect_end(scene, old.process, 5.0)
            scene.site.start(new)
        scene.site.units.remove(old if pause_s < 30 else new)
        assert scene.is_ready(AUDIT, 5.0)

    play(story, checks_code=True)


def test_an_old_replica_ends_in_front_of_a_sequenced_query_that_only_the_new_build_answers():
    class Asked(Image):
        source = FIRST.source.replace(
            "class Audit(StateMachine):\n",
            "from sequencer.state_machine import answers\n"
            "@message(schema=299)\nclass Ask(Struct, frozen=True): pass\n"
            f"@message(schema={ANSWER})\nclass Told(Struct, frozen=True): pass\n"
            "class Audit(StateMachine):\n"
            "    @answers(Ask)\n    def ask(self, ask, moment) -> Told: return Told()\n",
        )

    def story(scene):
        (old,), image = scene.site.of(AUDIT), Asked(build=2)
        scene.site.install(new := Unit(AUDIT, 1, 19, image, ["run", "MODULE:CLASS", "--client-schema", 299]))
        assert scene.ground.run(5.0, lambda: new.process.is_ready)
        app = module_of(image)

        async def ask():
            return await (await scene.customer._opening).ask(AUDIT, app.Ask(), app.Told)

        task = scene.customer._loop.create_task(ask())
        assert scene.ground.run(2.0, task.done) and task.result().value == app.Told()
        expect_end(scene, old.process, 1.0)
        scene.site.units.remove(old)

    play(story, checks_code=True)


def test_a_sender_waits_until_the_last_old_replica_of_its_consumer_is_gone():
    def story(scene):
        scene.replace_reader(WIDE)
        new = beside(scene, SHOP, WIDE)
        assert scene.ground.run(5.0, lambda: new.is_ready)
        scene.start(WALLETS, 2, WIDE)
        expect(scene.refusal("promote", WALLETS))
        scene.site.of(SHOP)[0].process.stop()
        scene.ground.run(1.5)
        scene.succeeds("promote", WALLETS)

    play(story, 2, checks_code=True)


def test_the_catalogue_returns_to_the_code_that_is_left_after_a_trial():
    def story(scene):
        new = beside(scene, SHOP, WIDE)
        assert scene.ground.run(5.0, lambda: new.is_ready)
        new.stop()
        scene.ground.run(1.0)
        assert scene.admin.schemas.catalogue().unknown == ("service shop",)
        scene.ground.run(30.0)
        assert not scene.admin.schemas.catalogue().unknown

    play(story, 2, checks_code=True)


@pytest.mark.parametrize("seed", range(4))
def test_of_two_conflicting_builds_exactly_one_begins(seed):
    def story(scene):
        scene.replace_reader(WIDE)
        scene.restart_all(SHOP, WIDE)
        assert scene.is_ready(SHOP, 5.0)
        rivals = [beside(scene, SHOP, Image(build=1)), beside(scene, WALLETS, WIDE)]
        if seed // 2:
            scene.ground.run(0.002)
            scene.ground.restart_node()
        scene.ground.run(8.0)
        assert sum(one.is_ready for one in rivals) == 1

    play(story, seed, checks_code=True)


@pytest.mark.parametrize(("seed", "setting"), [(1, {}), (2, {"has_store": True}), (4, {"is_lenient": True})])
def test_a_whole_release_and_its_revert_find_their_order(seed, setting):
    steps = parse("pay, apply, pay, apply:revert, pay, lose_disk:shop")
    outcome = search.play_steps(Setting(seed, checks_code=True, **setting), steps, tells=True, make=History)
    assert not outcome.broken, f"{outcome.story}\n{outcome.text}"
    assert outcome.counts["reverts"] == 1


class Doubling(Image):
    """The first image, with a rule in the shop that only a payment of 7 cents reaches."""

    source = FIRST.source.replace(
        "ctx.emit(Settled(paid.key, cents,", "ctx.emit(Settled(paid.key, cents * (1 + (cents == 7)),"
    )


def after_an_express_payment(scene, *, shop_has_read_it=True):
    """Release a new member of `Paid`, send it, and take only its sender back."""
    scene.apply("", random.Random(1))  # noqa: S311  # a test must be repeatable
    if not shop_has_read_it:
        assert not scene.troubles()
        scene.site.of(SHOP)[0].process.kill()
    scene.customer.pay("call", 5)
    scene.ground.run(0.2)
    scene.succeeds("rollback", WALLETS)
    scene.ground.run(0.2)


def test_an_unknown_build_behind_an_unreadable_past_needs_live_outputs():
    def story(scene):
        after_an_express_payment(scene)
        scene.customer.pay("chain", 7)
        scene.ground.run(0.2)
        for has_base in (False, True):
            if has_base:
                scene.site.units.pop().process.stop()
            new = beside(scene, SHOP, Doubling(build=7))
            assert not scene.ground.run(8.0, lambda one=new: one.is_ready or not one.is_running)
            expect(warning(scene, SHOP, "check_waits")["steps"][0]["purpose"])
        scene.customer.pay("chain", 7)
        expect_end(scene, new, 2.0)
        scene.site.units.pop()

    play(story, 2, checks_code=True)


def test_a_reverted_service_lets_the_code_before_it_read_the_newer_outputs():
    def story(scene):
        first = scene.site.of(SHOP)[0].image
        after_an_express_payment(scene, shop_has_read_it=False)
        reverted = beside(scene, SHOP, first)
        scene.ground.run(4.0)
        (remedy,) = scene.site.status()[SHOP]["remedies"]
        expect(remedy)
        scene.site.start(scene.site.of(SHOP)[0])
        assert scene.ground.run(15.0, lambda: reverted.is_ready)

    play(story, 2, checks_code=True)


def test_a_reverted_reader_waits_until_the_code_before_it_has_read_the_newer_outputs():
    def story(scene):
        scene.apply("", random.Random(1))  # noqa: S311  # a test must be repeatable
        newer = scene.site.reader_image
        scene.site.stop_reader()
        scene.customer.pay("call", 5)
        scene.ground.run(0.2)
        scene.succeeds("rollback", WALLETS)
        scene.ground.run(0.2)
        scene.site.start_reader(FIRST)
        scene.ground.run(3.0)
        expect(scene.site.status()[READER]["verdict"]["text"])
        scene.replace_reader(newer)
        assert not scene.troubles()
        scene.replace_reader(FIRST)
        scene.pay_newest(FIRST)

    play(story, checks_code=True)


def test_a_reverted_reader_takes_no_role_before_its_sender_has_gone_back():
    def story(scene):
        scene.replace_reader(Image(paid_memo=30))
        scene.start(SHOP, 2, Image(paid_memo=30))
        scene.succeeds("promote", SHOP)
        scene.start(WALLETS, 2, Image(paid_memo=30))
        scene.succeeds("promote", WALLETS)
        scene.pay_newest(FIRST)
        scene.replace_reader(FIRST)
        rows = len(scene.site.table.rows)
        scene.customer.pay("call", 5)
        assert not scene.ground.run(3.0, lambda: len(scene.site.table.rows) > rows)
        expect(scene.site.status()[READER]["verdict"]["text"])
        scene.succeeds("rollback", WALLETS)
        assert scene.ground.run(3.0, lambda: len(scene.site.table.rows) > rows)
        scene.ground.run(3.0)
        assert scene.site.status()[READER]["state"] == "ok"

    play(story)
