"""Code that fails at an input has answered the inputs before it, however the log is divided into parts."""

import pytest
from msgspec import msgpack
from sequencer.state_machine import Context, Kernel, StateMachine, StoppedError, handles
from support.machines.bank import SERVICE, Balance, Bank, Deposit

FATAL = 13


class Fragile(StateMachine):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.emit(Balance(deposit.cents))
        if deposit.cents == FATAL:
            raise ValueError("an unlucky amount")


@pytest.mark.parametrize("cut", [0, 1, 2])
def test_a_failure_keeps_the_outputs_of_earlier_inputs_and_none_of_its_own(tmp_path, cut):
    bank = Bank(tmp_path)
    positions = [bank.deposit(cents) for cents in (7, 8, FATAL, 9)]
    log, at = bank.log.data, positions[cut]
    kernel = Kernel([Fragile], service=SERVICE, version=2)
    kernel.keep_outputs_of(None)
    kernel.apply_frames(log[:at], at=0)
    with pytest.raises(StoppedError):
        kernel.apply_frames(log[at:], at=at)
    assert [msgpack.decode(one[3], type=Balance).cents for one in kernel.take_kept()] == [7, 8]
