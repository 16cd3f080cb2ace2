"""writer.py TIMEOUT-SECONDS STREAM is a Program of the Go package chaos/suite/balancer/writertest."""

import contextlib
import os
import select
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import vipkv


def print_changes(watch: Iterator[vipkv.Batch]) -> None:
    for batch in watch:
        for change in batch.changes:
            os.write(1, b"watched %s\n" % change.record.body)


def main(seconds: str, stream: str) -> None:
    with vipkv.connect(timeout=float(seconds)) as db, ThreadPoolExecutor(1) as threads:
        with contextlib.closing(db.watch(vipkv.Target(stream=stream))) as watch:
            next(watch)
            watching, n = threads.submit(print_changes, watch), 0
            while not watching.done() and not select.select([sys.stdin], [], [], 0.05)[0]:
                n += 1
                os.write(1, b"appended %d\n" % db.streams.append(stream, str(n)).last_seq)
        watching.result()


main(*sys.argv[1:])
