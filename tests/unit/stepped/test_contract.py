"""Nobody becomes active who would send what an active program cannot read, or who could not read what is sent.

Each story runs the application of `life.application` on the stepped cluster. Its oracle checks afterwards that each
cent is booked, without a halt or a notice.
"""

import asyncio
import json
import logging
import random

import pytest
from life.application.images import Image
from life.application.oracle import AUDIT, PAID, SHOP, WALLETS
from life.application.site import connect, module_of
from sequencer._records._switch_records import Withdrawal
from sequencer.gateway import Gateway, GatewaySettings, GatewayState
from sequencer.gateway._host import GatewayHost
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.node.admin_surface import RefusedError, send_command
from sequencer.node.service_view import record_command
from sequencer.service import _contract_checks
from sequencer.types import service_id
from support.expected import expect
from support.promotions import BRIEF
from support.stepped.deployments import FIRST, MEMBER, VERSIONED, play
from support.stepped.loop import SteppedLoop


def test_a_new_enum_member_reaches_its_readers_first_and_leaves_them_last():
    def story(scene):
        scene.start(WALLETS, 2, MEMBER)
        expect(scene.refusal("promote", WALLETS))
        for service in (SHOP, AUDIT):
            scene.start(service, 2, MEMBER)
            scene.succeeds("promote", service)
        expect(scene.refusal("promote", WALLETS))
        scene.replace_reader(MEMBER)
        scene.succeeds("promote", WALLETS)
        scene.pay_newest(MEMBER)

        expect(scene.refusal("rollback", SHOP))
        expect(scene.refusal("rollback", WALLETS))
        scene.customer.image = FIRST
        scene.succeeds("rollback", WALLETS, "--accept", "future messages of type Pay that it cannot read")
        scene.succeeds("rollback", SHOP)

    play(story)


def test_a_consumer_returns_to_an_older_message_once_its_sender_has():
    def story(scene):
        scene.replace_reader(VERSIONED)
        scene.start(SHOP, 2, VERSIONED)
        scene.succeeds("promote", SHOP)
        scene.start(WALLETS, 2, VERSIONED, "--expect", "Paid=intended", "--expect", f"{PAID}=intended")
        scene.succeeds("promote", WALLETS)
        scene.pay_newest(FIRST)
        expect(scene.refusal("rollback", SHOP), numbers=True)
        scene.succeeds("rollback", WALLETS)
        scene.succeeds("rollback", SHOP)

    play(story)


def test_a_rollback_returns_to_the_last_build_of_a_version():
    def story(scene):
        later = Image(build=2)
        scene.start(AUDIT, 2, FIRST)
        scene.succeeds("promote", AUDIT)
        for unit in scene.site.of(AUDIT, 2):
            unit.process.stop()
            unit.image = later
            scene.site.start(unit)
        scene.ground.run(5.0)
        scene.start(AUDIT, 3, Image(build=3))
        scene.succeeds("promote", AUDIT)
        scene.succeeds("rollback", AUDIT)

    play(story)


def test_a_consent_names_the_message_and_both_programs(caplog, monkeypatch):
    # The story takes the records of the package for itself.
    monkeypatch.setattr(logging.getLogger(_contract_checks.__name__), "handlers", [caplog.handler])

    def story(scene):
        scene.replace_reader(Image(paid_memo=30))
        scene.start(WALLETS, 2, Image(paid_memo=30))
        consent = "Paid from service wallets to service shop"
        assert consent in scene.refusal("promote", WALLETS)
        scene.succeeds("promote", WALLETS, "--accept", consent)
        scene.ground.run(0.5)
        assert not [one for one in caplog.records if one.name == _contract_checks.__name__]
        assert "code_waits" not in [one["code"] for one in scene.site.status()[WALLETS]["warnings"]]

    play(story)


@pytest.mark.parametrize("seed", range(4))
def test_of_two_conflicting_deployments_exactly_one_passes(seed):
    dice, wide = random.Random(seed), Image(paid_memo=30)  # noqa: S311  # a test must be repeatable

    def story(scene):
        scene.replace_reader(wide)
        scene.start(SHOP, 2, wide)
        scene.succeeds("promote", SHOP)
        # Each of them would pass alone.
        rivals = [(SHOP, 3, Image(build=1)), (WALLETS, 2, wide)]
        dice.shuffle(rivals)
        for rival in rivals:
            scene.start(*rival)
        for service, *_ in rivals:
            status = scene.site.run(
                "service", "canary", "status", service, *BRIEF, "--min-messages", 0, "-o", "json"
            )
            assert json.loads(status.text)["is_ready"], status.text
        # The first switch stays pending, so that its version declares nothing.
        (first, version, _), (second, *_) = rivals
        units = scene.site.of(first, version)
        units[0].process.freeze()
        epoch = scene.ground.service_status(first).newest_epoch
        body = {
            "version": version,
            "epoch": epoch,
            "gates": {"min_messages": 0, "min_seconds": 0},
            "timeout_s": 60,
        }
        scene.admin.change("POST", f"/v1/services/{service_id(first)}/switch", body)
        if seed % 2:
            scene.ground.restart_node()
            scene.ground.run(3.0)
        expect(scene.refusal("promote", second))
        units[0].process.freeze(is_frozen=False)
        assert scene.ground.run(5.0, lambda: scene.active(first) == version)
        scene.ground.run(0.5)
        expect(scene.refusal("promote", second))

    play(story, seed)


def test_the_leader_refuses_a_record_that_was_judged_with_an_older_catalogue():
    def story(scene):
        before = scene.admin.schemas.catalogue().position
        scene.replace_reader(MEMBER)
        command = record_command(service_id(SHOP), Withdrawal(version=9))
        with pytest.raises(RefusedError) as refused:
            send_command(scene.ground.cluster.surface, command | {"catalogue_at": before})
        assert refused.value.refusal.kind == "catalogue_changed"
        now = scene.admin.schemas.catalogue().position
        send_command(scene.ground.cluster.surface, command | {"catalogue_at": now})

    play(story)


def start_gateway(scene, name, image):
    # The name of the class makes its code another build.
    members = {"messages": (module_of(image).Paid,), "needs_history": False}
    gateway = type(f"Window{image.kinds}", (Gateway,), members)()
    found, loop = scene.ground.cluster.connection, SteppedLoop(scene.ground.cluster.program(name))
    scene.ground.at_exit(loop.kill)
    settings = GatewaySettings(
        cluster=found.cluster, addresses=found.addresses, group="windows", name=name, check_code=False
    )
    hosts = []

    async def run():
        snapshots = GatewaySnapshots(settings, gateway, None)
        hosts.append(GatewayHost(settings, gateway, snapshots, connect(scene.ground, loop)))
        await hosts[0].run(asyncio.Event())

    task = loop.create_task(run())
    scene.ground.run(0.5)
    assert not task.done(), task.result()
    return hosts[0]


def test_a_gateway_whose_code_reads_less_stays_out_of_its_group():
    def story(scene):
        start_gateway(scene, "east", FIRST)
        narrow = start_gateway(scene, "west", Image(kinds=1))
        assert narrow.state is GatewayState.CANARY
        expect(narrow.waits_for)
        scene.replace_reader(MEMBER)
        scene.start(SHOP, 2, MEMBER)
        scene.succeeds("promote", SHOP)
        scene.start(WALLETS, 2, MEMBER)
        expect(scene.refusal("promote", WALLETS))
        assert scene.site.run("schema", "forget", "windows").code == 0
        assert scene.ground.run(3.0, lambda: narrow.state is not GatewayState.CANARY)
        scene.ground.run(4.0)
        scene.succeeds("promote", WALLETS)

    play(story)


def test_a_warm_gateway_takes_no_role_once_a_sender_has_gone_beyond_it():
    def story(scene):
        new = start_gateway(scene, "east", MEMBER)
        old = start_gateway(scene, "west", FIRST)
        assert scene.ground.run(
            3.0, lambda: (new.state, old.state) == (GatewayState.ACTIVE, GatewayState.WARM)
        )
        scene.replace_reader(MEMBER)
        for service in (SHOP, AUDIT, WALLETS):
            scene.start(service, 2, MEMBER)
            scene.succeeds("promote", service)
        new._ended.get_loop().call_soon(new.hand_over)
        assert scene.ground.run(5.0, lambda: old.waits_for and new.member.counts["promotions"] == 2)
        expect(old.waits_for)
        assert not old.member.counts["promotions"]
        scene.pay_newest(MEMBER)

    play(story)


def test_a_promotion_that_drops_a_handler_needs_consent():
    class Deaf(Image):
        source = FIRST.source.replace("    @handles(Settled)\n", "")

    def story(scene):
        scene.start(WALLETS, 2, Deaf(build=2))
        expect(scene.refusal("promote", WALLETS))

    play(story)


def test_a_reader_whose_check_gets_no_answer_reports_no_stop():
    def story(scene):
        scene.site.stop_reader()
        scene.ground.cluster.pause_node()
        scene.site.start_reader(FIRST)
        scene.ground.run(10.5)
        scene.ground.cluster.pause_node(is_paused=False)
        states = set()
        for _ in range(20):
            scene.ground.run(0.1)
            states |= {one.state for one in scene.ground.cluster.status().readers}
        assert states == {"running"}

    play(story)
