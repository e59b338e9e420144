"""Patterns for the messages of this project that this package parses. No other module may parse them.

Some facts arrive only as text: a released node, replica or operator sends no field for them, or the protocol has none.
For a new fact, add a field instead of a pattern.

Invariant: each pattern matches the messages of every release. So do not reword a message that a pattern matches.
"""

import re
from enum import Enum
from typing import Final

NO_SKIP: Final = "a skip does not help"
"""Prefix of a halt reason if the replica needs corrected code to continue."""
DISPUTED: Final = f"{NO_SKIP}, because replicas differ from the log"
"""Prefix of a halt reason while the replica recomputes its state after a divergence."""
STILL_RUN: Final = f"{NO_SKIP}, because a service that is not strict still runs the handler"
"""Prefix of a halt reason if a handler does not return."""
SKIPS_MESSAGES: Final = "so it would skip acknowledged messages"
"""Suffix of the reason for refusing a version that cannot decode the newest schema versions in the log."""


class Wording(Enum):
    """A regular expression for one kind of message."""

    # With a released replica or leader, the status lacks `ConnectedReplica.halt`.
    HALT_NEEDS_CODE = f"^{NO_SKIP}"
    HALT_IS_DISPUTED = f"^{DISPUTED}"
    HALT_IN_HANDLER = f"^{STILL_RUN}"

    # A released replica sends neither `WayBack.of_messages` nor `CanaryReport.broken`.
    OF_MESSAGES = f"{SKIPS_MESSAGES}$| messages of type "
    BROKEN_BY_NEW_CODE = r" \(after inputs that the new code has handled\)$"

    # A released node prints a version as the log encodes it.
    LOGGED_VERSION = r"(?<=service )(\d+)( with version )(\d{1,20})\b"
    # A state machine that was built with a released crate adds advice to its failure.
    SKIP_ADVICE = r"; fix the code, or skip the input$"

    # Native code knows no names of services. This only changes the text that people read.
    SERVICE_ID = r"(?<=\b[Ss]ervice )\d+\b"

    # A business reject of FIX has no code for a rate limit.
    RATE_EXCEEDED = r" messages per second is exceeded\."

    # Advice in the texts of errors, in the verdicts of released nodes, and in the reports of readers.
    COMMAND = r"`sequencer ([^`]+)`"
    BEFORE_ADVICE = r"(?<=\. )(?=(?:(?!\. ).)*`sequencer )"

    # A released operator does not write the `cause` of a member.
    MEMBER_HAS_NO_LOG = "contains no log"
    MEMBER_HAS_NO_POD = "^it has no pod"
    KUBE_NODE_NOT_READY = "Kubernetes node"

    # Nor does it write the `facts` of a condition.
    LOST_MEMBER = r"\(member (\d+)\)"
    BLOCKED_MEMBER = r"^Member (\d+) "

    # A sentence in a condition that the overview leaves out, because it prints the next command.
    KUBECTL_ADVICE = r" [A-Z][^.`]* with `kubectl [^`]*`\."

    @property
    def pattern(self) -> re.Pattern[str]:
        """The compiled pattern."""
        return re.compile(self.value)

    def is_in(self, text: str) -> bool:
        """Return whether the pattern occurs in a text."""
        return self.pattern.search(text) is not None

    def read(self, text: str) -> str:
        """Return the first group of the first match; empty without a match."""
        found = self.pattern.search(text)
        return "" if found is None else found[1]

    def cut(self, text: str) -> str:
        """Return a text with all matches removed."""
        return self.pattern.sub("", text)
