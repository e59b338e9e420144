"""A till for tests of strict epochs, and its answers and notices in the log."""

import msgspec
from sequencer.admin import Admin
from sequencer.state_machine import StateMachine, handles, message
from sequencer.state_machine.notices import Notice, read_notice
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Balance, Deposit


@message(schema=499)
class Receipt(msgspec.Struct, frozen=True):
    text: str


class Till(StateMachine):
    """Books every deposit, but answers none of 13 cents. So no output covers such a deposit."""

    cents: int = 0

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.cents += deposit.cents
        if deposit.cents != 13:
            ctx.emit(Balance(self.cents))


class FragileTill(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit, ctx):
        assert deposit.cents != 13
        super().deposit(deposit, ctx)


def answers(bank):
    outputs = bank.log.frames(kind=FrameKind.OUTPUT)
    return [
        read_notice(one.schema_id, one.schema_version, one.payload)
        or msgspec.msgpack.decode(one.payload, type=Balance).cents
        for one in outputs
    ]


def wait_for_answers(bank, count):
    bank.cluster.run_until(lambda: len(bank.log.frames(kind=FrameKind.OUTPUT)) >= count)
    bank.cluster.run(3)
    assert not bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)
    return answers(bank)


def admin_of(bank):
    admin = Admin(bank.cluster.connection, environment=bank.cluster.environment)
    return admin, admin.service("till", service_id=SERVICE)


def codes(service):
    return [one.code for one in service.health().warnings]


UNDECODABLE, SKIPPED = Notice("undecodable", 401, 1), Notice("skipped", 401, 1)
