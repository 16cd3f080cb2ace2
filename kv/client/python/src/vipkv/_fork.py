"""gRPC's threads do not survive a fork. In the child, the calls of any client would time out or hang."""

import atexit
import gc
import os

from vipkv._threads import require_real_threads

_caller_pid = 0  # of the process that has made the first call


def is_inherited() -> bool:
    """Report whether a parent of this process had made a call before the fork."""
    return _caller_pid not in (0, os.getpid())


def claim_process() -> None:
    """Note that this process makes calls, or fail if it cannot."""
    global _caller_pid
    if (pid := os.getpid()) != _caller_pid:
        if _caller_pid:
            raise RuntimeError(
                "gRPC does not work after a fork of a process that has made a call: make the first call after the fork, "
                'or use the start method "spawn" or "forkserver" of multiprocessing'
            )
        require_real_threads()
        # When its last object is freed, gRPC waits for its thread. The interpreter's last collection comes after that thread
        # has been stopped, and some versions of gRPC then wait forever.
        atexit.register(gc.collect)
        _caller_pid = pid
