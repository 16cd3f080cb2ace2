"""Follows each tenant between two paired clusters. The Go package proto/site defines the protocol."""

from collections.abc import Iterable
from typing import Any, Generic, NamedTuple, TypeVar

from vipkv.errors import UnauthenticatedError

N = TypeVar("N")  # a node

_CREDENTIALS_MAX = 1 << 16


class Primary(NamedTuple, Generic[N]):
    """What the client knows of the site that serves a credential."""

    generation: int  # the highest one in any answer
    node: N | None  # it has served the credential most recently

    def authorize(self, header: str) -> str:
        """Return the header "authorization" with which a former primary refuses the call."""
        return f"{header};generation={self.generation}" if self.generation else header


_UNKNOWN: Primary[Any] = Primary(0, None)


class Primaries(Generic[N]):
    """Remembers the primary of each recently used credential. Without paired clusters, it stays empty."""

    def __init__(self) -> None:
        self._recent: dict[str, Primary[N]] = {}  # when it is full, it replaces _older
        self._older: dict[str, Primary[N]] = {}

    def of(self, header: str) -> Primary[N]:
        if not self._recent:
            return _UNKNOWN
        key = _key_of(header)
        return self._recent.get(key) or self._older.get(key, _UNKNOWN)

    def served(self, node: N, header: str, generation: int) -> None:
        """Record that a node has admitted a call. The generation is 0 if it is unknown."""
        highest = self.of(header).generation
        if 0 < generation < highest:
            return
        if len(self._recent) >= _CREDENTIALS_MAX:
            self._older, self._recent = self._recent, {}
        self._recent[_key_of(header)] = Primary(generation or highest, node)


def _key_of(header: str) -> str:
    """Return the same text for all generations, and for all tokens of one signing key."""
    return header.partition(".")[0].partition(";")[0]


def generation_in(headers: Iterable[tuple[str, str]] | None) -> int:
    """Return the generation in the headers of a response, or 0."""
    for key, value in headers or ():
        if key == "vipkv-generation" and value.isdecimal():
            return int(value)
    return 0


def is_unknown_here(err: BaseException) -> bool:
    """Report whether a cluster has refused a credential that its peer may accept."""
    return isinstance(err, UnauthenticatedError) and str(err).endswith(" (its tenant may be at the other site)")
