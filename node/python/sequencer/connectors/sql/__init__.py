"""Projections: tables in SQLite or PostgreSQL that follow the log, with each message applied exactly once.

A `Projection` declares its tables, and its handlers queue SQL statements. The rows commit together with the
checkpoint. See docs/guides/projections.md.
"""

from sequencer.connectors.sql._config import ProjectionConfig
from sequencer.connectors.sql._projection import Projection
from sequencer.connectors.sql._sqlite_queries import connect
from sequencer.connectors.sql._tables import Table

__all__ = ["Projection", "ProjectionConfig", "Table", "connect"]
