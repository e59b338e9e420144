"""Encodes and decodes messages of state machines for clients."""

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache, partial
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final

import msgspec

from sequencer._native import decode_version
from sequencer._wordings import Wording
from sequencer.errors import RejectedError, SequencerError
from sequencer.types import service_id, with_service_name

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer._native import _Payload as Payload
    from sequencer.state_machine import Schema


DECODING_ERRORS: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
"""Errors of `msgspec` for an invalid payload: it does not wrap all of them."""
_FILTER_SCHEMAS_MAX: Final = 1024


def encode_message(message: msgspec.Struct) -> tuple[int, int, bytes]:
    """Check and encode a message. Return schema id, schema version and payload.

    Raises:
        MisuseError: The class is not a message.
        RejectedError: A value does not match its field (`invalid_message`).
    """
    schema_id, version, encode = encoding_of(type(message))
    return schema_id, version, encode(message)


def encode_payload(
    payload: Payload | msgspec.Struct, schema_id: int, version: int | None
) -> tuple[int, int, Payload]:
    """Return schema id, schema version and bytes of a message, or of a payload with the given schema.

    Raises:
        MisuseError: The class is not a message.
        RejectedError: As `encode_message` and `version_of`, or the given schema is not that of the class.
    """
    if not isinstance(payload, msgspec.Struct):
        return schema_id, version_of(schema_id, version), payload
    encoded = encode_message(payload)
    if schema_id not in (0, encoded[0]) or version not in (None, encoded[1]):
        raise RejectedError(
            f"{type(payload).__qualname__} was not published, because its class declares another schema. Leave out "
            "schema_id and schema_version.",
            kind="unknown_schema",
        )
    return encoded


def encode_runs(
    payloads: Sequence[Any], schema_id: int, version: int | None
) -> Iterator[tuple[int, int, Sequence[Payload]]]:
    """Encode like `encode_payload`, in runs of consecutive messages with the same schema.

    All messages in front of an invalid one are returned before the error is raised.
    """
    for kind, group in groupby(payloads, type):
        run = list(group)
        own_id, own_version, _ = encode_payload(run[0], schema_id, version)
        if not issubclass(kind, msgspec.Struct):
            yield own_id, own_version, run
            continue
        encoded: list[bytes] = []
        try:
            encoded.extend(map(encoding_of(kind)[2], run))
        except RejectedError:
            yield own_id, own_version, encoded
            raise
        yield own_id, own_version, encoded


@contextlib.contextmanager
def addressing(service: int | str) -> Iterator[int]:
    """Provide the id of a service. Errors in the block name the service as the caller did.

    Raises:
        RejectedError: No service can have this id.
    """
    number = service_id(service) if isinstance(service, str) else service
    if not 0 < number < 2**32:
        raise RejectedError(
            f"No service has the id {number}: ids are from 1 to {2**32 - 1}.", kind="unknown_service"
        )
    try:
        yield number
    except SequencerError as error:
        naming_service(error, service)
        raise


def naming_service(error: SequencerError, service: int | str) -> SequencerError:
    """Make the text of an error name a service as the caller did, and return the error."""
    number = service_id(service) if isinstance(service, str) else service
    text = Wording.LOGGED_VERSION.pattern.sub(
        lambda found: found[1] + found[2] + _name_version(found[3]) if found[1] == str(number) else found[0],
        str(error),
    )
    error.args = (with_service_name(text, number, service),)
    return error


def _name_version(number: str) -> str:
    """Decode a version that a released node prints as in the log. After a rollback in the replicas, it holds two."""
    code, runner = decode_version(int(number))
    return str(code) if code == runner else f"{runner}, which runs version {code},"


def schema_filter(schemas: Collection[int | type[msgspec.Struct]]) -> list[int]:
    """Return the ids of the schemas that a subscription selects, given as ids or as message classes.

    Raises:
        MisuseError: A class is not a message.
        RejectedError: An id is out of range, or there are no or too many schemas (`unknown_schema`).
    """
    ids = sorted({one if isinstance(one, int) else _schema_of(one).schema_id for one in schemas})
    if not 0 < len(ids) <= _FILTER_SCHEMAS_MAX:
        text = f"A subscription selects 1 to {_FILTER_SCHEMAS_MAX} schemas, not {len(ids)}. Pass None for all frames."
        raise RejectedError(text, kind="unknown_schema")
    if wrong := [one for one in ids if not 0 <= one < 2**16]:
        raise RejectedError(
            f"No schema has the id {wrong[0]}: ids are from 0 to {2**16 - 1}.", kind="unknown_schema"
        )
    return ids


def version_of(schema_id: int, version: int | None) -> int:
    """Check that a message with a schema has a schema version. Return the version; 0 without a schema.

    Raises:
        RejectedError: The version is missing. Every replica would skip the message, because it could not decode it.
    """
    if version is None:
        if schema_id:
            raise RejectedError(
                f"The message was not published, because schema {schema_id} needs a version. Pass schema_version=1, or "
                "the version that the message class declares.",
                kind="unknown_schema",
                facts={"schema": schema_id, "version": 0},
            )
        return 0
    return version


def decode_message[S: msgspec.Struct](struct: type[S], schema_id: int, version: int, payload: bytes) -> S:
    """Decode a message of a class, in any version that the class can convert.

    Raises:
        RejectedError: The payload belongs to another class or a newer version, or is invalid.
        MisuseError: The class is not a message.
    """
    schema = _schema_of(struct)
    if schema_id != schema.schema_id:
        raise RejectedError(
            f"The answer has schema {schema_id}, but {struct.__qualname__} has schema {schema.schema_id}. Pass the "
            "class that the service answers with.",
            kind="unexpected_answer",
        )
    try:
        if version == schema.version:
            found: S = _decoder(struct).decode(payload)
            return found
        if version in schema.upcasters:
            old, upcast = schema.upcasters[version]
            upcasted = upcast(_decoder(old).decode(payload))
            if isinstance(upcasted, struct):
                return upcasted
    except DECODING_ERRORS as error:
        raise RejectedError(
            f"The answer cannot be decoded as {struct.__qualname__}: {error}.", kind="unexpected_answer"
        ) from error
    raise RejectedError(
        f"The answer has version {version} of schema {schema_id}, but {struct.__qualname__} has version "
        f"{schema.version}. Use the message classes of the service's release.",
        kind="unexpected_answer",
    )


def answer_classes[S: msgspec.Struct](answer: TypeForm[S]) -> dict[int, type[S]]:
    """Return the accepted message classes by schema id: one class, or those of a union such as `Has | NotFound`.

    Raises:
        MisuseError: One class is not a message.
    """
    # Import the SDK only here, because it loads slowly and clients without queries do not need it.
    from sequencer.state_machine.messages import message_classes

    return message_classes(answer)


def decode_answer[S: msgspec.Struct](answer: TypeForm[S], schema_id: int, version: int, payload: bytes) -> S:
    """Decode an answer like `decode_message`, for a class or a union of classes."""
    classes = answer_classes(answer)
    return decode_message(classes.get(schema_id) or next(iter(classes.values())), schema_id, version, payload)


def answer_decoders[S: msgspec.Struct](answer: TypeForm[S]) -> dict[tuple[int, int], Callable[[bytes], S]]:
    """Return the decoders of the accepted classes, by schema id and current version."""
    classes = answer_classes(answer).items()
    return {(schema_id, _schema_of(one).version): _decoder(one).decode for schema_id, one in classes}


@cache
def _decoder(struct: type[Any]) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(struct)


@cache
def encoding_of(struct: type[msgspec.Struct]) -> tuple[int, int, Callable[[msgspec.Struct], bytes]]:
    """Return schema id, schema version and the encoder of a class."""
    from sequencer.state_machine._flat import flat_codec
    from sequencer.state_machine.message_check import encode_checked

    schema, flat = _schema_of(struct), flat_codec(struct)
    encode = encode_checked if flat is None else partial(flat.encode_or, encode_checked)
    return schema.schema_id, schema.version, encode


@cache
def _schema_of(struct: type[msgspec.Struct]) -> Schema:
    from sequencer.state_machine import schema_of

    return schema_of(struct, struct.__qualname__)
