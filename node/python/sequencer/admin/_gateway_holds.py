"""What an administrator can do about the log that a gateway group holds."""

from typing import Final

from sequencer._problems import Step

GIVE_STORES: Final = Step(
    "To let the archive keep this log instead, run {command}, and give its --store to the gateways too.",
    "backup archiver",
)


def gateway_hold_steps(group: str) -> tuple[Step, ...]:
    """Return the ways to free the hold of a group, the harmless one first."""
    text = "If the group is gone for good, run {command}; its gateways may then be unable to start."
    return GIVE_STORES, Step(text, "gateway delete", (group,))
