"""The one decision whether a service may switch to another version, and the values that it takes and returns.

Replicas send a `ReplicaReport` to the leader. The leader's admin endpoint computes the `Verdict` from these reports and
from its view of the service, and serves it to the command line and to the operator. Nothing here reads a clock, a file
or a socket, and nothing loads the SDK, because nodes import this package.
"""

from sequencer.verdict._judge import judge
from sequencer.verdict._values import HandledSchema, ReplicaReport, Terms, Verdict

__all__ = ["HandledSchema", "ReplicaReport", "Terms", "Verdict", "judge"]
