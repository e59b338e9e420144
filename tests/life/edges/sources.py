"""Each host parses the source of its class when it starts. That would be a third of the cost of a history."""

from unittest.mock import patch

from sequencer.state_machine.sent_messages import sent_schemas

_FOUND = {}


def parsed_once():
    """Return a context in which classes of the same name share one result."""
    return patch("sequencer.catalogue.declaring.sent_schemas", _sent_schemas)


def _sent_schemas(classes):
    if (names := tuple((one.__module__, one.__qualname__) for one in classes)) not in _FOUND:
        _FOUND[names] = sent_schemas(classes)
    return _FOUND[names]
