"""The parts of the Kafka connectors that need no broker: settings, records, and the rules for missing offsets."""

import random
import sys
from decimal import Decimal

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.connectors.kafka import KafkaSink, KafkaSource, SinkSettings, SourceSettings
from sequencer.connectors.kafka._backlog import Backlog, End, Partition
from sequencer.connectors.kafka._marks import Summary, TopicOffsets, apply_mark
from sequencer.connectors.kafka._obstacles import missing_offsets, recreated
from sequencer.errors import ConfigError
from sequencer.reader import EffectRefused, handles
from sequencer.state_machine import message
from sequencer.testing import MemoryLog
from support.expected import expect, expect_error
from support.kafka.connectors import Forwarder, Receiver


@message(schema=3710)
class Paid(msgspec.Struct, frozen=True):
    account: str
    amount: Decimal


def produced(*arguments, **keywords):
    class Feed(KafkaSink):
        @handles(Paid)
        def paid(self, paid, delivery):
            self.produce(*(arguments or ("payments", paid)), **keywords)

    log, feed = MemoryLog(), Feed.in_memory()
    log.read(feed)
    position = log.publish(Paid("ann", Decimal("1.50")))
    (record,) = feed.records
    assert record.headers[:2] == [("sequencer-key", str(position)), ("sequencer-position", str(position))]
    return record


def test_a_struct_becomes_json():
    record = produced(key="ann", headers={"kind": "paid"})
    assert (record.topic, record.key, record.value) == (
        "payments",
        b"ann",
        b'{"account":"ann","amount":"1.50"}',
    )
    assert record.headers[2:] == [("kind", b"paid")]


@pytest.mark.parametrize(
    ("value", "encoded"), [(b"\xff", b"\xff"), (bytearray(b"a"), b"a"), ("ü", "ü".encode()), (None, None)]
)
def test_bytes_texts_and_tombstones_stay_as_they_are(value, encoded):
    assert produced("t", value).value == encoded


@pytest.mark.parametrize("topic", ["bad topic!", "", "..", pytest.param("t" * 250, id="long")])
def test_an_invalid_topic_is_refused_as_by_the_real_sink(topic):
    with expect_error(EffectRefused):
        produced(topic, b"")


@pytest.mark.parametrize("wrong", [{"key": 7}, {"headers": {"n": 7}}, {"headers": {7: "n"}}], ids=str)
def test_a_wrong_type_fails_in_the_handler(wrong):
    with expect_error(TypeError):
        produced(**wrong)


@pytest.mark.parametrize(
    "client",
    [
        {"acks": 1},
        {"topic.request.required.acks": 1},
        {"enable": {"idempotence": False}},
        {"isolation.level": "read_uncommitted"},
        {"auto.offset.reset": "latest"},
        {"default.topic.config": {"acks": 1}},
        {"transactional.id": "other"},
        {"metadata.broker.list": "other"},
    ],
    ids=lambda client: next(iter(client)),
)
def test_no_property_can_switch_off_a_guarantee(client):
    with expect_error(msgspec.ValidationError):
        msgspec.convert({"brokers": "b:1", "client": client}, SinkSettings)


@pytest.mark.parametrize(
    "wrong",
    [
        pytest.param({"brokers": " "}, id="no brokers"),
        pytest.param({"topics": []}, id="no topics"),
        pytest.param({"topics": ["a b"]}, id="invalid topic"),
        pytest.param({"client": {"debug": ["all"]}}, id="list as property"),
    ],
)
def test_wrong_settings_are_named(wrong):
    with expect_error(msgspec.ValidationError, numbers=True):
        msgspec.convert({"brokers": "b:1", "topics": ["t"], **wrong}, SourceSettings)


def test_the_settings_of_a_subclass_show_no_secret():
    settings = Forwarder.config_type(brokers="b:1", topic="t", client={"sasl": {"password": "hunter2"}})
    assert settings.properties() == {"sasl.password": "hunter2", "bootstrap.servers": "b:1"}
    assert "hunter2" not in f"{settings} {settings!r} {settings.without_secrets('wrong: hunter2')}"


@pytest.mark.parametrize("cls", [Forwarder, Receiver])
def test_a_missing_library_names_the_extra(cls, monkeypatch):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    with pytest.raises(ConfigError, match="`kafka`") as caught:
        cls()
    assert problem_of(caught.value).code == "package_missing"
    assert produced().topic == "payments"


@pytest.mark.parametrize(("base", "wrong"), [(Forwarder, SourceSettings), (Receiver, None)])
def test_a_configuration_of_its_own_must_derive_from_the_settings(base, wrong):
    with pytest.raises(ConfigError) as raised:
        type("Own", (base,), {"config_type": wrong})()
    assert raised.value.path == "config_type"


def test_a_source_needs_a_plain_method():
    class Waiting(KafkaSource):
        async def command(self, record):
            return None

    for cls in (KafkaSource, Waiting):
        with expect_error(ConfigError):
            cls()


@pytest.mark.parametrize(
    ("known", "after"),
    [
        pytest.param([5, 9, 0], None, id="no gap"),
        pytest.param([4, 9], [5, 9], id="deleted"),
        pytest.param([5, 12], [5, 9], id="lost"),
        pytest.param([0], [5, 2], id="two gaps"),
    ],
)
def test_a_skip_goes_on_at_the_nearest_offsets(known, after):
    offsets = {"t": TopicOffsets("id", known)}
    obstacle = missing_offsets("t", offsets["t"], earliest=[5, 2, 0], latest=[8, 9, 0])
    if after is None:
        assert obstacle is None
    else:
        expect(obstacle.sentence, numbers=True)
        assert apply_mark(offsets, obstacle.remedy, 0)["t"].next == after


def test_the_data_of_another_kind_of_reader_is_no_summary():
    assert Summary.decode(b'{"cluster":"c"}') is None


@pytest.mark.parametrize("seed", range(10))
def test_a_backlog_shows_each_unread_record_and_overstates_no_age(seed):
    dice = random.Random(seed)  # noqa: S311  # a test must be repeatable
    backlog, written, read = Backlog(), [[], []], [0, 0]
    for now in range(1, 600):
        written[dice.randrange(2)] += [now] * dice.randrange(3)
        backlog.add({Partition("t", "a", one): End(0, len(written[one])) for one in range(2)}, now)
        if dice.random() < 0.5**seed:
            read = [dice.randint(read[one], len(written[one])) for one in range(2)]
        unread = written[0][read[0] :] + written[1][read[1] :]
        since = backlog.advance({"t": TopicOffsets("a", read)})
        assert since in (unread or [0])
        if seed < 3 or not any(read):
            assert since == min(unread, default=0)
    assert backlog.advance({"t": TopicOffsets("moved", [0, 0])}) == 0


@pytest.mark.parametrize(
    ("end", "code"), [(None, "partition_unavailable"), (End(5, 9), "open_transaction"), (End(7, 9), None)]
)
def test_kafka_is_blamed_only_for_a_partition_that_it_withholds(end, code):
    backlog, offsets, partition = Backlog(), {"t": TopicOffsets("a", [5])}, Partition("t", "a", 0)
    for now in (10, 20):
        backlog.add({partition: end}, now)
    assert (backlog.advance(offsets), backlog.stall(offsets, 10)) == (10, None)
    assert getattr(backlog.stall(offsets, 11), "code", None) == code
    backlog.add({partition: End(5, 5)}, 30)
    assert (backlog.advance(offsets), backlog.stall(offsets, 40)) == (0, None)


@pytest.mark.parametrize(
    ("kept", "given", "offered"),
    [
        ([5, 9], [2, 0], {"kept": [5, 9], "given": [2, 0]}),
        ([5], [5], {"kept": [5, 0]}),
        ([5, 5, 5], None, {}),
        ([1, 0], [2, 10], {}),
    ],
)
def test_a_move_is_offered_only_to_offsets_that_the_new_topic_has(kept, given, offered):
    known = TopicOffsets("old", kept)
    moves = recreated("t", "new", [2, 0], [9, 9], known=known, given=given).moves.values()
    found = {one.way: apply_mark({"t": known}, one.remedy, 0)["t"] for one in moves}
    assert found == {way: TopicOffsets("new", offsets) for way, offsets in offered.items()}


def test_settings_of_an_earlier_release_keep_their_own_first_offsets():
    class Own(SourceSettings, frozen=True, kw_only=True):
        first_offsets: list[int]

    assert Receiver(Own(brokers="k:1", topics=("a",), first_offsets=[7])).first_offsets("a") is None
    plain = SourceSettings(brokers="k:1", topics=("a",), first_offsets={"a": [7]})
    assert Receiver(plain).first_offsets("a") == [7]
