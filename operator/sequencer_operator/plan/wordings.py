"""The one table of sentences that the operator reads.

Each row stands for a fact that arrives only as text: in the last words of a container, in an answer of a node, or in a
message of Kubernetes. The operator never reads a sentence that it has written itself.

Invariant: a row matches the wording of each release, because the images of all releases keep running.
"""

import re
from enum import Enum
from typing import Any, Final

NO_LOG: Final = "contains no log"
_NO_SKIP: Final = "a skip does not help"


class Wording(Enum):
    """A pattern for sentences of one kind."""

    # This only shortens the text that people read.
    EMPTY_DISK_WITH_ADVICE = r"(contains|holds) no log\. If this node is new.*"

    # Released members.
    EMPTY_DISK = NO_LOG
    RESTORE_STEP = "(?s)is restoring a backup: (.*)"
    RESTORE_WAITS = "it waits for cluster |has not closed within"

    # Advice for a shell: in the verdicts of a released leader, and in texts that a verdict quotes.
    COMMAND = r"`sequencer ([^`]+)`"
    EXPECT_FLAG = r"`--expect '?([^.=`]+)\.?([^=`]*)=REASON'?`"

    # Reasons of halted replicas, if they or the leader are released ones.
    HALT_NEEDS_CODE = f"^{_NO_SKIP}"
    HALT_IS_DISPUTED = f"^{_NO_SKIP}, because replicas differ from the log ?(.*)"
    CODE_MISSING = "lacks the code of version|with the code of that version"

    # Last words of released replicas, gateways and readers.
    WRONG_PORT = "clients cannot reach it at port"
    CODE_DIFFERS = "has changed, and differs from"
    CODE_UNCHECKED = "has changed, and cannot be checked"
    DIVERGED = "The service halts: |differs from the log in "
    UNHANDLED_CLIENT_SCHEMA = "No state machine handles client schema"
    SCHEMA_TAKEN = r"which belongs to service |belongs to the outputs of service |belongs to Service\("
    NO_ENTRYPOINT = "There is no module | has no class |' has no '"
    PACKAGE_MISSING = "cannot be imported: ModuleNotFoundError"
    WRONG_KIND = " is not a (state machine|gateway|reader)| is no (StateMachine|Gateway)"
    CONFIG_FILE = r"--config|/(gateway|reader)\.toml"
    STORE_FLAG = "--store"

    # Released images report a missing driver of PostgreSQL as a wrong configuration.
    EXTRA_MISSING = ", the extra `"

    # Messages of Kubernetes.
    NAMESPACE_TERMINATING = "because it is being terminated"
    POD_SECURITY = "violates PodSecurity"
    SECURITY_CONTEXT_CONSTRAINT = "security context constraint"
    NO_SERVICE_ACCOUNT = "error looking up service account"
    NO_ROOM = "Insufficient |Too many pods"
    NO_PRIORITY_CLASS = "no PriorityClass with name"
    QUOTA_EXCEEDED = "exceeded quota"
    WEBHOOK_FAILED = "failed calling webhook"
    DENIED_BY_WEBHOOK = "admission webhook"
    MISSING_RIGHT = '" cannot '
    NOT_EXPANDABLE = "must support resize"
    OOM_KILLED = "OOMKilled"
    IMAGE_PULL_FAILED = "ErrImagePull|ImagePullBackOff"
    OBJECT_MISSING = "CreateContainerConfigError"

    @property
    def pattern(self) -> re.Pattern[str]:
        """The compiled pattern."""
        return re.compile(self.value)

    def is_in(self, text: str) -> bool:
        """Return whether a text has this wording."""
        return self.pattern.search(text) is not None

    def read(self, text: str) -> str:
        """Return the value that the first match contains; empty without a match."""
        found = self.pattern.search(text)
        return "" if found is None else found[1]


_CODES: Final = {
    Wording.EMPTY_DISK: "not_formatted",
    Wording.RESTORE_WAITS: "restore_unfinished",
    Wording.WRONG_PORT: "wrong_port",
    Wording.CODE_DIFFERS: "code_differs",
    Wording.DIVERGED: "service_diverged",
    Wording.CODE_MISSING: "code_missing",
    Wording.UNHANDLED_CLIENT_SCHEMA: "unhandled_client_schema",
    Wording.SCHEMA_TAKEN: "schema_taken",
    Wording.NO_ENTRYPOINT: "no_entrypoint",
    Wording.PACKAGE_MISSING: "package_missing",
    Wording.WRONG_KIND: "wrong_kind",
    Wording.CONFIG_FILE: "wrong_config",
    Wording.CODE_UNCHECKED: "code_unchecked",
    Wording.STORE_FLAG: "store_needed",
}
"""Codes for the sentences of released images, the most specific first."""


def code_of(said: str, code: str) -> str:
    """Return the code that a process has sent, or else that of its sentence; empty if the sentence is unknown."""
    if code in {"", "wrong_config"} and Wording.EXTRA_MISSING.is_in(said):
        return "package_missing"
    return code or next((known for wording, known in _CODES.items() if wording.is_in(said)), "")


QUOTED: Final = re.compile("«(?:»»|[^»])*»?")
"""A part of a program's sentence that may contain values of messages; as in `sequencer/_text/_quotes.py`."""


def without_values(found: Any) -> Any:  # noqa: ANN401  # JSON
    """Return a text or decoded JSON without those parts."""
    if isinstance(found, dict):
        return {name: without_values(one) for name, one in found.items()}
    if isinstance(found, list):
        return [without_values(one) for one in found]
    return QUOTED.sub("«…»", found) if isinstance(found, str) else found
