"""What a history prints if it fails, and the error that says which property it has broken."""

import logging


class Violation(BaseException):
    """A property is broken. No handler of the product may catch this, so it is no `Exception`.

    Attributes:
        name: Name of the property. A shrunk history must break the same one.
    """

    def __init__(self, name, text):
        super().__init__(f"{name}: {text}")
        self.name = name


def require(condition, name, text):
    """Raise a `Violation` unless the condition holds."""
    if not condition:
        raise Violation(name, text)


class Story(logging.Handler):
    """Steps, commands with their output, records of the log and warnings of programs, in the order of their time.

    Attributes:
        now_s: Returns the time of the history.
        speaker: Returns the name of the program that is running.
        is_over: Whether it takes no more entries.
    """

    def __init__(self):
        super().__init__()
        self.now_s = lambda: 0.0
        self.speaker = lambda: ""
        self._entries, self.is_over = [], False

    def tell(self, text, *, depth=1, at_s=None):
        """Add an entry; steps have depth 0."""
        if not self.is_over:
            self._entries.append((self.now_s() if at_s is None else at_s, depth, text))

    def emit(self, record):
        """Add a warning of a program."""
        if record.name == "sequencer.audit":
            return
        facts = ", ".join(f"{name}={value}" for name, value in getattr(record, "facts", {}).items())
        self.tell(f"{self.speaker()} logs: {record.getMessage()}" + f" ({facts})" * bool(facts))

    def __str__(self):
        lines = []
        for at_s, depth, text in sorted(self._entries, key=lambda entry: entry[0]):
            first, *more = str(text).strip().splitlines() or [""]
            lines += [
                f"{at_s:10.3f}  {'  ' * depth}{first}",
                *(f"{'':14}{'  ' * depth}{one}" for one in more),
            ]
        return "\n".join(lines)
