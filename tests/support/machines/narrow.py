"""Programs that cannot decode the outputs of `telling`."""
# ruff: noqa: D101, D102

from typing import Literal

import msgspec
from sequencer.gateway import Gateway, LogMessage
from sequencer.reader import Delivery, Reader
from sequencer.state_machine import handles, message


@message(schema=842)
class PaidToAnn(msgspec.Struct, frozen=True):
    payee: Literal["ann"]


class Narrow(Gateway):
    messages = (PaidToAnn,)
    is_stateless = True

    def on_log_message(self, message: LogMessage) -> None:
        pass


class Misreading(Reader):
    @handles(PaidToAnn)
    def send(self, paid: PaidToAnn, delivery: Delivery) -> None:
        pass
