"""Reads the catalogue of a cluster, and frees schemas."""

from typing import TYPE_CHECKING, Any, Literal

from sequencer import _native
from sequencer._problems import Problem
from sequencer._records._reader_records import reader_group
from sequencer.admin._log import WAIT_S, Appended
from sequencer.catalogue.values import Catalogue, PartKind, read_pages
from sequencer.errors import FailedError
from sequencer.types import FrameKind, service_id

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin


class SchemaAdmin:
    """The schemas of a cluster; `Admin.schemas` returns it.

    Each method raises `UnavailableError` if no leader answers in time, and `RejectedError` for a refusal. Changes need
    cluster version 4, and the permission `administer`.
    """

    def __init__(self, admin: Admin) -> None:
        self._admin = admin

    def catalogue(self, *, timeout_s: float = WAIT_S) -> Catalogue:
        """Return the committed catalogue, with the owners of all schemas. The identity must read the whole log."""
        return self._read("catalogue", timeout_s)

    def _read(self, topic: Literal["catalogue", "inputs"], timeout_s: float = WAIT_S) -> Catalogue:
        """Read all pages. `inputs` has only the messages of clients, and needs only the permission `publish`."""
        pages: list[dict[str, Any]] = []
        while not pages or pages[-1]["next"] is not None:
            page = self._admin.log.lookup(topic, str(pages[-1]["next"] if pages else 0), timeout_s=timeout_s)
            if page is None:
                return Catalogue()
            pages.append(page)
        return read_pages(pages)

    def release(self, schema: int) -> Appended:
        """Take a schema from its owner, so that the next service that emits it, or registers it for clients, gets it.

        Raises:
            RejectedError: A service still emits the schema, or registers it for clients (`schema_in_use`).
        """
        if not 0 < schema < 2**16:
            text = f"No schema has the id {schema}."
            raise Problem("no_such_message", text, {"message": str(schema)}).error(FailedError)
        return self._send("schema_released", 0, schema=schema)

    def forget(self, kind: PartKind, name: str) -> Appended:
        """Remove a service, reader or gateway from the catalogue. If it still runs, its next start adds it again."""
        return self._send(
            "undeclared", service_id(name) if kind == "service" else reader_group(name), part=kind
        )

    def _send(self, record: str, source_id: int, **fields: int | str) -> Appended:
        body = _native.encode_record(record, **fields)[2]
        return self._admin.log.send(FrameKind.CLUSTER_VERSION, body, source_id=source_id)
