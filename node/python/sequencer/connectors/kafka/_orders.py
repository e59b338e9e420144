"""Shows the offsets of a source, and orders its move to another topic of the same name. This needs no broker."""

from sequencer._problems import Problem, Step
from sequencer._records._reader_records import Way
from sequencer.admin import Reaction, ReaderAdmin
from sequencer.connectors.kafka._marks import Summary
from sequencer.connectors.kafka._obstacles import move_subject, reuses_offsets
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


def move(reader: ReaderAdmin, topic: str, way: Way, *, wait_s: float, reuse: bool = False) -> Reaction:
    """Order a move that the source offers. `reuse` accepts `first_offsets` that it has used before.

    Raises:
        FailedError: It does not offer this one. Nothing was changed.
    """
    summary = read_summary(reader)
    subject = next((key for key in summary.tickets if key.startswith(move_subject(topic, way))), None)
    if subject is None or not reader.status().status.problem_at:
        text = f"Source {reader.name} offers no move of topic {topic} with {way} offsets, so nothing was changed."
        step = Step(
            "Start it with the new `brokers`; then {command} shows the choices.",
            "reader status",
            (reader.name,),
        )
        raise reader._error(
            Problem("move_not_offered", text, {"reader": reader.name, "topic": topic}, (step,))
        )
    if not reuse and reuses_offsets(subject, summary.used):
        text = (
            f"The `first_offsets` of topic {topic} are from an earlier start or move, so nothing was changed."
        )
        steps = (
            Step(
                "Translate what {command} prints, and restart the source with the result.",
                "reader offsets",
                (reader.name,),
            ),
            Step("If that gives the same numbers, add --reuse."),
        )
        raise reader._error(Problem("offsets_reused", text, {"reader": reader.name, "topic": topic}, steps))
    return reader.skip(summary.tickets[subject], force=True, wait_s=wait_s)
