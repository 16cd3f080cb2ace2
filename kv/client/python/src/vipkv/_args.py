"""Checks of the caller's arguments, so that a wrong one gets a clear error before anything is sent."""

import math
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import TypeVar

from vipkv._status import invalid
from vipkv.v1.request_pb2 import RequestId

T = TypeVar("T")

Data = str | bytes | bytearray | memoryview
"""A key, a value or a body. A string stands for its UTF-8 bytes."""
Duration = float | timedelta
"""A number is in seconds."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)


def _wrong_type(name: str, wanted: str, value: object) -> Exception:
    return invalid(name, f"must be {wanted}, not {type(value).__name__}")


def data(value: object, name: str) -> bytes:
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if not isinstance(value, str):
        raise _wrong_type(name, "str or bytes", value)
    try:
        return value.encode()
    except UnicodeEncodeError:
        raise invalid(name, "has a lone surrogate, which UTF-8 cannot encode") from None


def text(value: object, name: str) -> str:
    if not isinstance(value, str):
        raise _wrong_type(name, "a str", value)
    data(value, name)
    return value


def stream(value: object, name: str = "stream") -> bytes:
    """Encode the name of a stream. One that is not UTF-8 passes to and fro like the name of a file."""
    if not isinstance(value, str):
        raise _wrong_type(name, "a str", value)
    try:
        return value.encode(errors="surrogateescape")
    except UnicodeEncodeError:
        return data(value, name)


def stream_name(name: bytes) -> str:
    return name.decode(errors="surrogateescape")


def opaque(value: object, name: str) -> bytes:
    """Check a token or an epoch, which a conversion to a string would have damaged. None is the empty one."""
    if isinstance(value, str):
        raise _wrong_type(name, "bytes", value)
    return b"" if value is None else data(value, name)


def whole(value: object, name: str, low: int = 0, high: int = 2**64 - 1) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise _wrong_type(name, "an int", value)
    if not low <= value <= high:
        raise invalid(name, f"must be from {low} to {high}, not {value}")
    return value


def positive(value: object, name: str, high: int = 2**64 - 1) -> int:
    """Check an optional number for a field in which 0 stands for none."""
    return 0 if value is None else whole(value, name, 1, high)


def version(value: object, name: str) -> int:
    if value == 0:
        raise invalid(name, "must not be 0; to write only if a key is missing, use if_absent")
    return positive(value, name)


def integer(value: object, name: str) -> int:
    return whole(value, name, -(2**63), 2**63 - 1)


def left(limit: int | None) -> int:
    """Return how many elements an iterator may yield."""
    return 2**64 if limit is None else whole(limit, "limit")


def millis(value: object, name: str, high: int = 2**62) -> int:
    """Convert a duration. It is rounded up, because 0 has a meaning of its own in requests."""
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(seconds, int | float) or isinstance(seconds, bool):
        raise _wrong_type(name, "a number of seconds or a timedelta", value)
    if not 0 <= seconds * 1000 <= high:
        raise invalid(name, f"must be from 0 to {high // 1000} seconds, not {seconds}")
    return math.ceil(round(seconds * 1000, 3)) or int(seconds > 0)


def lifetime(value: object, name: str = "ttl") -> int:
    ms = 0 if value is None else millis(value, name)
    if value is not None and ms == 0:
        raise invalid(name, "must not be 0; leave it out instead")
    return ms


def time_ms(value: object, name: str) -> int:
    if not isinstance(value, datetime) or value.tzinfo is None:
        raise invalid(name, "must be a datetime with a time zone")
    return (value - _EPOCH) // _MILLISECOND


def moment(ms: int) -> datetime:
    return _EPOCH + ms * _MILLISECOND


def request_id(value: object) -> RequestId:
    given = opaque(value, "request_id")
    if value is not None and len(given) != 16:
        raise invalid("request_id", "must have 16 bytes; make it with new_request_id()")
    return RequestId(id=given)


def several(values: Iterable[T], name: str) -> list[T]:
    """Refuse a single string, whose characters would pass for elements."""
    if isinstance(values, str | bytes | bytearray | memoryview) or not isinstance(values, Iterable):
        raise _wrong_type(name, "a list", values)
    return list(values)


def texts(values: Iterable[str], name: str) -> list[str]:
    return [text(value, name) for value in several(values, name)]


def instance(value: object, kind: type[T], name: str) -> T:
    if not isinstance(value, kind):
        raise _wrong_type(name, f"a {kind.__name__}", value)
    return value


def span(prefix: Data | None, start: Data | None, end: Data | None) -> tuple[bytes, bytes] | None:
    """Return what a prefix and bounds have in common, or None if that is nothing. An empty end is no bound."""
    low = b"" if start is None else data(start, "start")
    high = b"" if end is None else data(end, "end")
    if prefix is not None:
        first = data(prefix, "prefix")
        low = max(low, first)
        if stem := first.rstrip(b"\xff"):
            after = stem[:-1] + bytes([stem[-1] + 1])
            high = min(high or after, after)
    return (low, high) if not high or low < high else None


def explicit_span(prefix: Data | None, start: Data | None, end: Data | None) -> tuple[bytes, bytes] | None:
    """Like span, where a forgotten argument must not mean all keys."""
    if prefix is None and start is None and end is None:
        raise invalid("span", "needs a prefix, a start or an end; prefix='' is all keys")
    return span(prefix, start, end)
