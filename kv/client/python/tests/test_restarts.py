"""The pauses of watches and consumers."""

from unittest import mock

import pytest

import vipkv
from vipkv import _restarts


@pytest.mark.parametrize(("advised_ms", "seconds"), [(3000, 3), (100_000, 5)])
def test_a_reader_does_not_sleep_through_a_raised_quota(advised_ms: int, seconds: int) -> None:
    err = vipkv.ThrottledError("quota")
    err.retry_after_ms = advised_ms
    assert int(_restarts.Restarts(mock.sentinel.pool).pause_after(err, True)) == seconds
