"""Needs gevent and eventlet, which only the environment with the oldest libraries has."""

import subprocess
import sys

import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE

PATCHES = {"gevent": "from gevent import monkey; monkey.patch_all()", "eventlet": "import eventlet; eventlet.monkey_patch()"}


def last_line(prelude: str) -> str:
    program = f"{prelude}\nimport vipkv\nwith vipkv.connect({ENDPOINTS}, {CREDENTIAL!r}, timeout={PATIENCE}) as db: print(db.get('none'))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE)
    return (done.stderr if done.returncode else done.stdout).splitlines()[-1]


@pytest.mark.parametrize("library", PATCHES)
def test_first_call_is_refused_and_names_the_way_out(library: str) -> None:
    assert f"which {library} has replaced: use threads (gunicorn -k gthread" in last_line(PATCHES[library])


def test_import_without_a_patch_is_harmless() -> None:
    assert last_line("import gevent.monkey, eventlet.patcher") == "None"
