"""The thread in which a connector calls librdkafka, and what both directions ask the brokers."""

import asyncio
import concurrent.futures
import logging
import threading
import time
import traceback
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient

from sequencer._problems import Problem, Step
from sequencer.connectors.kafka._settings import KafkaSettings, why_reserved, without_secrets
from sequencer.reader import Retry, StopReading
from sequencer.reader.calling import current_caller, run_into
from sequencer.reading._remedies import describe

_LOG = logging.getLogger(__name__)

SLICE_S: Final = 0.25
"""Longest time of one blocking call. The thread notices between two calls that the connection is closed."""
_DENIED: Final = {
    KafkaError.TOPIC_AUTHORIZATION_FAILED,
    KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    KafkaError.CLUSTER_AUTHORIZATION_FAILED,
}
_TIMEOUTS: Final = {KafkaError._TIMED_OUT, KafkaError._MSG_TIMED_OUT, KafkaError.REQUEST_TIMED_OUT}
_DEFAULTS: Final = {"log_level": 0, "reconnect.backoff.max.ms": 1000, "socket.keepalive.enable": True}
CONSUMER_DEFAULTS: Final = {
    "check.crcs": True,
    "queued.max.messages.kbytes": 16_384,
    "queued.min.messages": 20_000,
    # The default waits a second whenever the queue is full.
    "fetch.queue.backoff.ms": 10,
    "fetch.wait.max.ms": 100,
}
_CONSUMER: Final = {
    "isolation.level": "read_committed",
    "enable.auto.commit": False,
    "enable.auto.offset.store": False,
    "enable.partition.eof": True,
    "auto.offset.reset": "error",
}


class Topic(NamedTuple):
    """The id of a topic, which differs for each topic that ever had this name, and its number of partitions."""

    id: str
    partitions: int


class _Trouble:
    """What the callbacks of the clients have reported, which explains a timeout. It refers to no client.

    Attributes:
        error: The newest error of a connection to a broker, since the last answer.
        token: Why the newest call of `oauth_cb` has failed; empty after a success.
    """

    def __init__(self) -> None:
        self.error: KafkaError | None = None
        self.token = ""

    def note(self, error: KafkaError) -> None:
        if error.code() != KafkaError._ALL_BROKERS_DOWN:
            self.error = error

    def fetch_token(self, fetch: Callable[[str], object], timeout_s: float, config: str) -> object:
        """Call the user's `oauth_cb`. confluent-kafka would hide its exception, and wait for ever if it hangs."""
        fetched: concurrent.futures.Future[object] = concurrent.futures.Future()
        threading.Thread(target=run_into, args=[fetched, partial(fetch, config)], daemon=True).start()
        try:
            token, self.token = fetched.result(timeout_s), ""
        except Exception as failure:
            _LOG.warning("no token for Kafka", exc_info=failure)
            self.token = describe(failure)
            raise
        return token


class Connection:
    """Base class of the clients of one activation. Only `call` and `close` may be used outside their thread.

    Args:
        identity: Name of the clients, and of their consumer group, which they never join.
        permissions: The permissions that the connector needs, for the advice after a refusal.
        own: The user's `client_properties`.
    """

    def __init__(
        self,
        settings: KafkaSettings,
        identity: str,
        permissions: str,
        own: Callable[[], Mapping[str, object]],
    ) -> None:
        self._settings, self._identity, self._permissions = settings, identity, permissions
        self._thread = concurrent.futures.ThreadPoolExecutor(1, "kafka")
        self._caller, self._loop = current_caller(), asyncio.get_running_loop()
        self._is_closed = False
        self._deadline = 0.0
        self._trouble, self._own = _Trouble(), own
        self._given_once: dict[str, Any] | None = None
        self._admin_client: AdminClient | None = None
        self._consumer: Consumer | None = None

    def call[T](self, function: Callable[..., T], *arguments: object) -> asyncio.Future[T]:
        """Start a method in the thread, behind earlier calls.

        The future fails with `Retry` for an outage, and with `StopReading` for wrong settings or permissions.
        """
        return asyncio.wrap_future(self._thread.submit(self._guard, function, *arguments))

    async def prove_login(self) -> None:
        """Ask Kafka for the connector's topics, and close the connection. Nothing is written. Raises as `call`."""
        try:
            await self.call(self._look_up_topics)
        finally:
            await self.close()

    def _look_up_topics(self) -> None:
        raise NotImplementedError

    async def close(self) -> None:
        """Interrupt the current call, and release the clients."""
        self._is_closed = True
        released = self._thread.submit(self._release)
        self._thread.shutdown(wait=False)
        await asyncio.shield(asyncio.wrap_future(released))

    def _release(self) -> None:
        self._close_consumer()
        self._admin_client = None

    def _close_consumer(self) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()

    def _ask[T](self, method: Callable[..., T], *arguments: object) -> T:
        """Call the user's code through the host's caller, where a hang is noticed and does not block `close`."""
        future: concurrent.futures.Future[T] = asyncio.run_coroutine_threadsafe(
            self._caller(method, *arguments), self._loop
        )
        while not self._is_closed:
            if concurrent.futures.wait([future], SLICE_S).done:
                self._extend()
                return future.result()
        future.cancel()
        raise Retry("The connection is closed.")

    def _guard[T](self, function: Callable[..., T], *arguments: object) -> T:
        self._extend()
        try:
            return function(*arguments)
        except Exception as failure:
            # The frames would keep a client alive, and the event loop would then wait for its destructor.
            traceback.clear_frames(failure.__traceback__)
            if not isinstance(failure, KafkaException):
                raise
            error = failure.args[0]
        # Outside `except`, so that no traceback shows the text with its secrets.
        raise self._translate(error)

    def _translate(self, error: KafkaError) -> Exception:
        text = self._text_of(error)
        if error.code() in _DENIED:
            return self._denial(f"Kafka denies access: {text}.")
        if error.code() == KafkaError._INVALID_ARG:
            return wrong_setting(
                f"librdkafka refuses its settings: {text}.", "`client` or `client_properties`"
            )
        return self._outage(f"failed: {text}", is_late=error.code() in _TIMEOUTS)

    def _text_of(self, error: KafkaError) -> str:
        return f"{without_secrets(error.str(), self._given).rstrip('. ')} ({error.name()})"

    def _denial(self, text: str) -> StopReading:
        return Problem("kafka_denied", text, steps=(Step(f"Grant {self._permissions}."),)).error(StopReading)

    def _outage(self, what: str, *, is_late: bool) -> Exception:
        """Return the exception for a call without a result. librdkafka repeats a refused login until the timeout."""
        where, error = f"Kafka at {self._settings.brokers}", self._trouble.error
        if self._trouble.token:
            return Retry(f"{where} gets no token, because `oauth_cb` has failed: {self._trouble.token}")
        if error is not None and error.code() == KafkaError._AUTHENTICATION:
            step = Step("Correct the account in Kafka, or the credentials of the reader.")
            text = f"{where} refuses the login: {self._text_of(error)}."
            return Problem("kafka_login_refused", text, steps=(step,)).error(StopReading)
        last = "" if error is None else f" Last error: {self._text_of(error)}."
        return Retry(f"{where} {what}.{last}", try_less=is_late)

    def _extend(self) -> None:
        """Begin the timeout again, because Kafka has answered."""
        self._deadline = time.monotonic() + self._settings.timeout_s

    def _check_time(self, what: str) -> None:
        if self._is_closed or time.monotonic() > self._deadline:
            raise self._outage(f"did not {what} within {self._settings.timeout_s:g} s", is_late=True)

    @property
    def _given(self) -> dict[str, Any]:
        """The user's properties, which all clients of this connection share."""
        if self._given_once is None:
            own: dict[str, Any] = dict(self._ask(self._own))
            for name in own:
                if reason := why_reserved(name):
                    raise wrong_setting(f"The property `{name}` is refused: {reason}.", "`client_properties`")
            if "oauth_cb" in own:
                own["oauth_cb"] = partial(
                    self._trouble.fetch_token, own["oauth_cb"], self._settings.timeout_s
                )
            given = self._settings.properties() | own
            if "security.protocol" not in given and not self._settings._is_local:
                text = 'Other hosts need "security.protocol": "SSL", "SASL_SSL", or on a trusted network "PLAINTEXT".'
                raise wrong_setting(text, "`client`")
            self._given_once = given
        return self._given_once

    def _properties(self, defaults: Mapping[str, object], fixed: Mapping[str, object]) -> dict[str, Any]:
        own = {"allow.auto.create.topics": False, "error_cb": self._trouble.note}
        return {**_DEFAULTS, "client.id": self._identity, **defaults, **self._given, **own, **fixed}

    def _open_consumer(self, fixed: Mapping[str, object]) -> Consumer:
        self._close_consumer()
        # A fetch that hangs would otherwise look like a minute without records.
        timeout_ms = min(max(round(self._settings.timeout_s * 1000), 1500), 300_000)
        defaults = {**CONSUMER_DEFAULTS, "group.id": self._identity, "socket.timeout.ms": timeout_ms}
        self._consumer = Consumer(self._properties(defaults, {**_CONSUMER, **fixed}))
        return self._consumer

    @property
    def _admin(self) -> AdminClient:
        if self._admin_client is None:
            self._admin_client = AdminClient(self._properties({}, {}))
            # The constructor waits for the first token.
            self._extend()
        return self._admin_client

    def _result[T](self, future: concurrent.futures.Future[T], what: str) -> T:
        """Wait for a request of the admin client."""
        while True:
            try:
                result = future.result(SLICE_S)
            except TimeoutError:
                self._admin.poll(0)
                self._check_time(what)
            else:
                self._extend()
                self._trouble.error = None
                return result

    def _describe(self, names: Collection[str]) -> dict[str, Topic]:
        """Return those of the topics that exist."""
        found = {}
        self._admin.poll(0)
        futures = self._admin.describe_topics(TopicCollection(sorted(names)), request_timeout=self._request_s)
        for name, future in futures.items():
            try:
                description = self._result(future, "answer")
            except KafkaException as failure:
                if failure.args[0].code() in _DENIED:
                    raise self._denial(f"Kafka denies access to topic {name}.") from None
                if failure.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                    raise
            else:
                found[name] = Topic(str(description.topic_id), len(description.partitions))
        return found

    @property
    def _request_s(self) -> float:
        """Timeout for a request of the admin client; longer than our own, whose text says more."""
        return self._settings.timeout_s + 1


def wrong_setting(text: str, place: str) -> StopReading:
    """Return the stop for a mistake in the configuration or the class of a connector."""
    step = Step(f"Correct {place}, and restart the reader.")
    return Problem("kafka_setting", text, steps=(step,)).error(StopReading)


def unfit_topic(name: str, text: str, advice: str) -> StopReading:
    """Return the stop for a topic that is missing, or that the connector cannot use."""
    return Problem("topic_unfit", text, {"topic": name}, (Step(advice),)).error(StopReading)
