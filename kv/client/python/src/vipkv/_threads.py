"""What the client needs of threads."""

import asyncio
import contextlib
import contextvars
import sys
import threading
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


async def in_thread(f: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`, whose executor refuses work once the main thread has ended."""
    loop, done = asyncio.get_running_loop(), asyncio.Event()
    results: list[T] = []
    errors: list[BaseException] = []

    def run() -> None:
        try:
            results.append(f())
        except BaseException as err:
            errors.append(err)
        with contextlib.suppress(RuntimeError):  # the loop is closed, so nobody waits
            loop.call_soon_threadsafe(done.set)

    threading.Thread(target=contextvars.copy_context().run, args=[run], name="vipkv-worker", daemon=True).start()
    await done.wait()
    if errors:
        raise errors[0]
    return results[0]


def require_real_threads() -> None:
    """Fail if threads are greenlets. gRPC's poller would never yield, and so stop the whole process."""
    if (gevent := sys.modules.get("gevent.monkey")) and gevent.is_module_patched("threading"):
        library = "gevent"
    elif (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.is_monkey_patched("thread"):
        library = "eventlet"
    else:
        return
    raise RuntimeError(
        f"gRPC needs real threads, which {library} has replaced: use threads (gunicorn -k gthread, celery --pool threads, "
        'async_mode="threading" in Flask-SocketIO), or call the HTTP API of VIPKV'
    )
