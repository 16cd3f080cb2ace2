"""The filters of a history."""

from datetime import datetime

from vipkv import _args as args
from vipkv._status import invalid
from vipkv.v1.conversations_pb2 import HistoryFilter


def filter_message(
    label: str | None, sender: str | None, since: datetime | None, until: datetime | None, hide_replies: bool
) -> HistoryFilter | None:
    """Return None if the filter selects all records."""
    if label is None and sender is None and since is None and until is None and not hide_replies:
        return None
    return HistoryFilter(
        label=_text(label, "label"),
        sender=_text(sender, "sender"),
        since_ms=_bound(since, "since"),
        before_ms=_bound(until, "until"),
        hide_replies=args.instance(hide_replies, bool, "hide_replies"),
    )


def _text(value: str | None, name: str) -> str:
    """The cluster takes an empty text for no condition, and would return all records."""
    if value == "":
        raise invalid(name, "must not be empty; leave it out to select all records")
    return "" if value is None else args.text(value, name)


def _bound(time: datetime | None, name: str) -> int:
    """Round up to the milliseconds that records have. 0 would be no bound, and no record is older than 1 ms."""
    if time is None:
        return 0
    ms = args.time_ms(time, name)
    return max(1, ms + (args.moment(ms) < time))
