"""Versions of a service through manifests and the plugin, with a real node and real replicas; see `replica_stage`.

Checked: after each step, the balance shows which code has answered, and that no payment is lost or booked twice.
"""

import re

import pytest
from sequencer.errors import NoAnswerError
from support.expected import expect
from support.operator.bank_code import OPENING, POISON
from support.operator.replica_stage import play


def check_version(said, version):
    """Require that the plugin reports a switch to this version."""
    expect(said)
    assert re.search(r"\d+", said)[0] == str(version)


def test_rollbacks_and_a_deleted_resource_follow_the_log(tmp_path):
    async def story(bank):
        bank.build("bank:1")
        bank.build("bank:2", surcharge=1)
        bank.build("bank:3", fee=2)
        bank.apply(1)
        await bank.answers(1)
        assert await bank.pay(100) == OPENING - 100
        bank.apply(2, approval="Automatic")
        await bank.answers(2)
        assert await bank.pay(100) == OPENING - 201

        # git revert
        bank.apply(1)
        await bank.answers(1)
        assert await bank.pay(100) == OPENING - 301
        bank.apply(2, approval="Automatic")
        await bank.reaches("Withdrawn")

        bank.apply(3)
        assert (await bank.reaches("AwaitingApproval"))["pauseMs"] > 0
        check_version(await bank.says("approve"), 3)
        assert await bank.pay(100) == OPENING - 403
        await bank.answers(3)

        # The rollback goes to the image that version 3 has continued, not to version 2, and not to the moved tag.
        bank.build("bank:1", surcharge=50)
        check_version(await bank.says("rollback"), 1)
        expect(await bank.refuses("rollback"))
        assert await bank.pay(100) == OPENING - 503

        bank.delete()
        bank.apply(3, approval="Automatic")
        await bank.answers(1)
        await bank.reaches("Withdrawn")
        assert await bank.pay(100) == OPENING - 603

    play(tmp_path, story)


def test_a_halted_version_says_so_and_is_left_by_a_rollback_or_by_corrected_code(tmp_path):
    async def story(bank):
        async def halt():
            with pytest.raises(NoAnswerError) as waiting:
                await bank.pay(POISON)
            assert waiting.value.kind == "service_halted"
            await bank.until(lambda: bank.condition("Ready").get("reason") == "Stopped", "the halt")
            message = bank.condition("Ready")["message"]
            assert "ValueError: «…»" in message and "sequencer service status" in message

        bank.build("bank:1", is_faulty=True)
        bank.build("bank:2", surcharge=1)
        bank.build("bank:3", is_faulty=True)
        bank.apply(1)
        await bank.answers(1)
        await halt()
        assert "`kubectl sequencer approve bank --namespace trading`" in bank.condition("Ready")["message"]
        bank.apply(2, minMessages=1000)
        await bank.reaches("AwaitingApproval")
        await bank.says("approve")
        await bank.answers(2)
        # The payment that has waited is booked. Version 2 charges a cent for it, and for this one.
        assert await bank.pay(0) == OPENING - POISON - 2

        # An abort outlives the resource, and an approval ends it.
        bank.apply(3)
        await bank.reaches("AwaitingApproval")
        await bank.says("abort")
        await bank.answers(2)
        bank.delete()
        bank.apply(3, approval="Automatic")
        await bank.reaches("Withdrawn")
        await bank.answers(2)
        await bank.says("approve")
        await bank.answers(3)

        await halt()
        assert "`kubectl sequencer rollback bank --namespace trading`" in bank.condition("Ready")["message"]
        check_version(await bank.says("rollback"), 2)
        assert await bank.pay(0) == OPENING - 2 * (POISON + 2)

    play(tmp_path, story)
