"""Decodes the messages of some classes for programs outside a service, with the upcasters that a service uses."""

from collections.abc import Iterable

import msgspec

from sequencer._native import decode_inputs
from sequencer._records._bodies import NO_SERVICE
from sequencer._text._quotes import quoted
from sequencer.errors import UndecodableError
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._routes import Decode, decoders_of
from sequencer.state_machine.inputs import AT, END, KIND, PAYLOAD, SCHEMA_ID, SCHEMA_VERSION, Input
from sequencer.state_machine.messages import schema_of
from sequencer.types import FrameKind, Position

_KINDS = frozenset({FrameKind.MESSAGE.value, FrameKind.OUTPUT.value})


class Decoders:
    """Decoders for the messages and outputs of some classes, in all their versions.

    Attributes:
        classes: The classes, by schema id.

    Raises:
        MisuseError: A class is not a message, or two classes have the same schema.
    """

    def __init__(self, classes: Iterable[type[msgspec.Struct]]) -> None:
        self.classes: dict[int, type[msgspec.Struct]] = {}
        self._decoders: dict[int, dict[int, Decode]] = {}
        for struct in classes:
            path = getattr(struct, "__qualname__", repr(struct))
            schema = schema_of(struct, path)
            if (other := self.classes.setdefault(schema.schema_id, struct)) is not struct:
                raise MisuseError(
                    f"{other.__qualname__} has the same schema {schema.schema_id}; name only the current class of a "
                    "schema, and upcast older versions to it",
                    path=path,
                )
            self._decoders[schema.schema_id] = decoders_of(struct, schema)
        self._schemas = frozenset(self.classes)

    def select(self, inputs: Iterable[Input]) -> list[Input]:
        """Return the messages and outputs of the classes."""
        schemas = self._schemas
        return [item for item in inputs if item[SCHEMA_ID] in schemas and item[KIND] in _KINDS]

    def select_frames(self, frames: bytes, at: int, previous_term: int) -> list[Input]:
        """Return the messages and outputs of the classes among verified frames."""
        inputs, _ = decode_inputs(
            frames,
            at=at,
            previous_term=previous_term,
            kinds=1 << FrameKind.MESSAGE,
            schemas=self._schemas,
            service=NO_SERVICE,
        )
        return self.select(inputs)

    def decode(self, item: Input) -> msgspec.Struct:
        """Decode a selected message, and convert it to the current version.

        Raises:
            UndecodableError: The payload is invalid, its version has no decoder, or the upcaster has failed.
        """
        try:
            return self._decoders[item[SCHEMA_ID]][item[SCHEMA_VERSION]](item[PAYLOAD])
        except Exception as error:
            raise self._explain(item, error) from error

    def _explain(self, item: Input, error: Exception) -> UndecodableError:
        name, version = self.classes[item[SCHEMA_ID]].__qualname__, item[SCHEMA_VERSION]
        known = self._decoders[item[SCHEMA_ID]]
        if version > max(known):
            why = f"this program has version {max(known)}. Deploy the newer class, with an @upcast for each older one"
        elif version not in known:
            why = f"this program has version {max(known)}. Add `@upcast({name}, from_version={version})`"
        elif isinstance(error, msgspec.MsgspecError):
            why = f"{quoted(error)}. Give a new field a default, or raise the version and add an @upcast"
        else:
            why = f"its text or its upcaster has raised {type(error).__name__}"
        text = f"{name} of version {version} at position {item[AT]} cannot be decoded: {why}."
        return UndecodableError(text, position=Position(item[AT]), end=Position(item[END]))
