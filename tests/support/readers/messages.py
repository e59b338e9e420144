"""The message of the fault tests of connectors."""

import msgspec
from sequencer.state_machine import message

SCHEMA = 950


@message(schema=SCHEMA)
class Numbered(msgspec.Struct, frozen=True):
    """The numbers count from 1 in the order of the log."""

    number: int
    cents: int
