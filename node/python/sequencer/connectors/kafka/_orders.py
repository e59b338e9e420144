"""Shows the offsets of a source, and orders its move to another topic of the same name. This needs no broker."""

from sequencer._problems import Problem, Step
from sequencer._records._reader_records import Way
from sequencer.admin import Reaction, ReaderAdmin
from sequencer.connectors.kafka._marks import Summary
from sequencer.connectors.kafka._obstacles import move_subject
from sequencer.errors import FailedError


def read_summary(reader: ReaderAdmin) -> Summary:
    """Return the summary in the newest report of a source.

    Raises:
        FailedError: The reader is unknown, or no Kafka source.
    """
    summary = None
    if reader.status().status.is_source and (facts := reader._admin.log.lookup("reader", reader.name)):
        summary = Summary.decode(bytes.fromhex(facts["data"]))
    if summary is None:
        text = f"Reader {reader.name} has never run as a Kafka source."
        step = Step("{command} shows all readers.", "reader list")
        raise Problem("no_kafka_source", text, {"reader": reader.name}, (step,)).error(FailedError)
    return summary


def move(reader: ReaderAdmin, topic: str, way: Way, *, wait_s: float) -> Reaction:
    """Order a move that the source offers.

    Raises:
        FailedError: It does not offer this one. Nothing was changed.
    """
    tickets, subject = read_summary(reader).tickets, move_subject(topic, way)
    ticket = next((one for key, one in tickets.items() if key.startswith(subject)), None)
    if ticket is None or not reader.status().status.problem_at:
        text = f"Source {reader.name} offers no move of topic {topic} with {way} offsets, so nothing was changed."
        step = Step(
            "Start it with the new `brokers`; then {command} shows the choices.",
            "reader status",
            (reader.name,),
        )
        raise reader._error(
            Problem("move_not_offered", text, {"reader": reader.name, "topic": topic}, (step,))
        )
    return reader.skip(ticket, force=True, wait_s=wait_s)
