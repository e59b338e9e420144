"""Intervals of log time at which replicas, gateways and the archiver store a snapshot, however little log there is."""

from typing import Final

AFTER_CHANGE_NS: Final = 3600 * 10**9
"""Interval for a state that has changed."""
AT_LEAST_NS: Final = 24 * AFTER_CHANGE_NS
"""Interval for any state. It bounds the log that a restored reader needs, and lets retention delete older log."""
