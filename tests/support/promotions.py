"""Conditions for a promotion that a test can meet at once. The defaults need 1,000 messages and a minute."""

from sequencer.canary import Gates

BRIEF = ("--min-messages", "1", "--min-seconds", "0", "--max-starts", "0")
"""Flags for `promote` and `canary status`. A later flag overrides them."""


def brief(**gates):
    """Return the same conditions as a value, with changes."""
    return Gates(**{"min_messages": 1, "min_seconds": 0, "max_starts": 0} | gates)


def with_brief(words):
    """Add `BRIEF` to a command line if it is a `promote` or a `canary status`."""
    words = list(words)
    for index, word in enumerate(words):
        if word == "promote" or (word == "status" and words[index - 1] == "canary"):
            return [*words[: index + 1], *BRIEF, *words[index + 1 :]]
    return words
