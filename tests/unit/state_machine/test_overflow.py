"""A value that no message can carry halts its service, with advice that fits."""

from datetime import datetime

from msgspec import Struct
from sequencer import MemoryLog, StateMachine, handles, message
from sequencer.state_machine import PoisonError
from support.expected import expect_error


@message(schema=441)
class Grant(Struct, frozen=True):
    until: str


@message(schema=442)
class Granted(Struct, frozen=True):
    until: datetime


class Grants(StateMachine):
    @handles(Grant)
    def grant(self, grant, ctx):
        ctx.emit(Granted(datetime.fromisoformat(grant.until)))


def test_a_datetime_beyond_its_range_gets_no_advice_on_ints():
    log = MemoryLog()
    log.start(Grants)
    with expect_error(PoisonError, numbers=True):
        log.publish(Grant("9999-12-31T23:59:59-05:00"))
