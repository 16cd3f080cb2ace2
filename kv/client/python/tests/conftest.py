import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE, Proxy

import vipkv


@pytest.fixture
def threads():
    with ThreadPoolExecutor(16) as pool:
        yield pool


@pytest.fixture
def connect(threads):
    """Return a function that makes a client. The clients are closed after the test, which ends its threads."""
    with contextlib.ExitStack() as stack:
        yield lambda endpoints=ENDPOINTS, credential=CREDENTIAL, **options: stack.enter_context(
            vipkv.connect(endpoints, credential, **{"timeout": PATIENCE, **options})
        )


@pytest.fixture
def db(connect):
    return connect()


@pytest.fixture
def proxy():
    """Return a function that starts a proxy."""
    with contextlib.ExitStack() as stack:
        yield lambda target=ENDPOINTS[0], host="127.0.0.1": stack.enter_context(contextlib.closing(Proxy(target, host)))
