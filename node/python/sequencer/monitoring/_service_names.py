"""Asks the nodes for the names of services, which most frames do not contain."""

from sequencer.admin import Admin, Connection
from sequencer.errors import SequencerError


def service_names(connection: Connection) -> dict[int, str] | None:
    """Return the names of all services by id, including deleted ones; None if no admin endpoint tells them."""
    try:
        statuses = Admin(connection).status().statuses
    except SequencerError:
        return None
    return {service.id: service.name for one in statuses for service in one.services} if statuses else None
