"""How clients live in a process: its threads, event loops and forks."""

import os
import subprocess
import sys
import textwrap

import pytest
from cluster import CREDENTIAL, ENDPOINTS, PATIENCE


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a program, which must log nothing, and returns its output."""
    (tmp_path / "credential").write_text(f"{CREDENTIAL}\n")
    env = {**os.environ, "VIPKV_ENDPOINTS": ",".join(ENDPOINTS), "VIPKV_CREDENTIAL": "@credential", "GRPC_VERBOSITY": "ERROR"}

    def run(program):
        text = f"import asyncio, os, threading, vipkv\nPATIENCE = {PATIENCE}\n{textwrap.dedent(program)}"
        argv = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", text]
        done = subprocess.run(argv, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=PATIENCE)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    return run


def test_blocking_clients_share_one_thread_and_log_nothing(run):
    output = run("""
        from concurrent.futures import ThreadPoolExecutor
        def loops():
            return sum(thread.name == "vipkv" for thread in threading.enumerate())
        clients = [vipkv.connect(timeout=PATIENCE) for _ in range(2)]
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(lambda i: clients[i % 2].get("k"), range(400)))
        print(loops())
        clients[0].close()
        clients[1].get("k")
        clients[1].close()
        print(loops())
    """)
    assert output == "1\n0\n"


def test_asyncio_client_refuses_another_event_loop(run):
    output = run("""
        db = vipkv.aio.connect(timeout=PATIENCE)
        asyncio.run(db.get("k"))
        try:
            asyncio.run(db.put("k", "v"))
        except RuntimeError as err:
            print(err)
    """)
    assert "belongs to the event loop of its first call" in output


def test_fork_works_before_the_first_call_and_gets_a_clear_error_after_it(run):
    output = run("""
        def in_child(client):
            if pid := os.fork():
                return os.waitpid(pid, 0)
            try:
                print(client.put("k", "v").version > 0, flush=True)
            except RuntimeError as err:
                print(str(err)[:31], flush=True)
            os._exit(0)
        with vipkv.connect(timeout=PATIENCE) as db:
            in_child(db)
            db.get("k")
        in_child(vipkv.connect())
    """)
    assert output.splitlines() == ["True", "gRPC does not work after a fork"]


def test_signal_handler_closes_the_client_at_any_line_of_a_call(run):
    output = run("""
        import itertools, signal, sys
        def interrupt_at(line):
            lines = itertools.count()
            def trace(frame, event, _):
                if event == "line" and next(lines) == line:
                    signal.raise_signal(signal.SIGTERM)
                return trace
            sys.settrace(trace)
        for line in itertools.count():
            db, closed = vipkv.connect(timeout=PATIENCE), []
            signal.signal(signal.SIGTERM, lambda *_: closed.append(db.close()))
            db.get("k")
            try:
                interrupt_at(line)
                db.get("k")
            except vipkv.ClosedError:
                assert closed
            sys.settrace(None)
            if not closed:
                break
        db.close()
        print(line > 20, any(thread.name == "vipkv" for thread in threading.enumerate()))
    """)
    assert output == "True False\n"


def test_thread_that_outlives_the_main_one_looks_up_names_and_credentials(run):
    output = run("""
        def work():
            threading.main_thread().join()
            names = os.environ["VIPKV_ENDPOINTS"].replace("127.0.0.1", "localhost")
            with vipkv.connect(names, lambda: open("credential").read(), timeout=PATIENCE) as db:
                print(db.put("k", "v").version > 0)
        threading.Thread(target=work).start()
    """)
    assert output == "True\n"
