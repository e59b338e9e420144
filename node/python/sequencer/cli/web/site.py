"""Finds the page for an address, and turns its errors into a part of the page."""

import logging
import re
from collections.abc import Callable
from http import HTTPStatus
from typing import Final

import typer

from sequencer._project import ServiceEntry
from sequencer.admin import Connection
from sequencer.cli.web import messages, overview, releases, time_travel, why
from sequencer.cli.web.address import Address
from sequencer.cli.web.rendering import render
from sequencer.cli.web.source import Source
from sequencer.errors import ConfigError, RetryableError, SequencerError
from sequencer.state_machine.message_types import MessageTypes

_LOG = logging.getLogger(__name__)
_PAGES: Final[dict[str, Callable[..., str]]] = {
    "/": overview.page,
    "/parts/problems": overview.problems,
    "/parts/programs": overview.programs,
    "/parts/flows": overview.flows,
    "/parts/backup": overview.backup,
    "/parts/secondary": overview.secondary,
    "/messages": messages.page,
    "/parts/search": messages.search,
    "/parts/live": messages.live,
    "/messages/([0-9]{1,19})": why.page,
    "/state": time_travel.page,
    "/parts/state": time_travel.state,
    "/parts/changes": time_travel.changes,
    "/parts/answer": time_travel.answer,
    "/releases": releases.page,
    "/parts/releases": releases.services,
}
"""Each function takes the source, the address, and the groups of its pattern."""


class Site:
    """All pages of one cluster; the arguments are those of `ConsoleServer`. Any thread may call it."""

    def __init__(
        self,
        connection: Connection,
        services: dict[str, ServiceEntry],
        flags: str,
        types: MessageTypes | None,
    ) -> None:
        self._source = Source(connection, services, flags, types)

    def answer(self, target: str) -> tuple[HTTPStatus, str]:
        """Return the status and the HTML for a path with its query."""
        address = Address.parse(target)
        try:
            for pattern, page in _PAGES.items():
                if found := re.fullmatch(pattern, address.path):
                    return HTTPStatus.OK, page(self._source, address, *found.groups())
            status, text = HTTPStatus.NOT_FOUND, "The console has no such page."
        except typer.BadParameter as error:
            status, text = HTTPStatus.BAD_REQUEST, error.message
        except SequencerError as error:
            status = HTTPStatus.BAD_REQUEST if isinstance(error, ConfigError) else HTTPStatus.CONFLICT
            status = HTTPStatus.SERVICE_UNAVAILABLE if isinstance(error, RetryableError) else status
            text = self._source.advice(str(error))
        except Exception as error:  # noqa: BLE001  # the other pages must go on
            _LOG.exception("a page of the console has failed")
            status = HTTPStatus.INTERNAL_SERVER_ERROR
            text = f"The console has failed with {type(error).__name__}. Its terminal has the traceback."
        return status, render("failure", text=text, is_page=not address.path.startswith("/parts/"))

    def close(self) -> None:
        """End the background work."""
        self._source.close()
