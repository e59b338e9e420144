"""The address of a page. It holds all that the user has chosen, so each view can be bookmarked."""

from dataclasses import dataclass
from typing import Self
from urllib.parse import parse_qs, urlencode

from sequencer.errors import ConfigError


@dataclass(frozen=True)
class Address:
    """A path with its query. As text, it is a link."""

    path: str
    query: dict[str, list[str]]

    @classmethod
    def parse(cls, target: str) -> Self:
        """Read the target of a request."""
        path, _, query = target.partition("?")
        return cls(path, parse_qs(query, keep_blank_values=True))

    def __str__(self) -> str:
        return f"{self.path}?{urlencode(self.query, doseq=True)}".removesuffix("?")

    def all(self, name: str) -> list[str]:
        """Return the values of a parameter."""
        return self.query.get(name, [])

    def text(self, name: str) -> str:
        """Return the last value of a parameter; empty for none."""
        return "".join(self.all(name)[-1:])

    def number(self, name: str) -> int | None:
        """Return a parameter that is a position or a count; None if it is empty.

        Raises:
            ConfigError: It is no such number.
        """
        if not (text := self.text(name).strip()):
            return None
        if not (text.isascii() and text.isdigit() and len(text) < 20 and int(text) < 2**63):
            raise ConfigError(f"{text!r} is no position. Write digits only, such as 271072.", path=name)
        return int(text)

    def at(self, path: str) -> Self:
        """Return another path with the same query."""
        return type(self)(path, self.query)

    def having(self, **changes: str | int | list[str] | None) -> Self:
        """Return the address with other values; None removes a parameter."""
        query = {name: values for name, values in self.query.items() if name not in changes}
        for name, value in changes.items():
            if value is not None:
                query[name] = value if isinstance(value, list) else [str(value)]
        return type(self)(self.path, query)
