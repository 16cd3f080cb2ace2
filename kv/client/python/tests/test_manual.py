"""Runs each block of Python in the manual as it stands. A comment "# → TEXT" is a line that the block must print."""

import os
import re
import shutil
import subprocess
import sys

import pytest
from cluster import CHECKOUT, CREDENTIAL, DEMO, DIR, ENDPOINTS, PATIENCE, leader

STOCK = "docs/develop/clients.md"


@pytest.mark.parametrize("page", ["README.md", "kv/client/python/README.md", "docs/develop/python.md", STOCK])
def test_examples(db, tmp_path, page):
    text = (CHECKOUT / page).read_text()
    blocks = re.findall(r"(?ms)^```python\n(.*?)^```", text)
    assert blocks
    leader()
    db.put("colour", "blue")  # as the README's quick start does
    db.conversations.set_members("chat", ["ada", "bob"], record="created")
    shutil.copy(DEMO["ca"], tmp_path / "ca.crt")
    shutil.copy(DIR / "EdDSA.key", tmp_path / "demo.key")
    env = {**os.environ, "VIPKV_ENDPOINTS": ",".join(ENDPOINTS), "VIPKV_CREDENTIAL": CREDENTIAL}

    if page == STOCK:  # it generates its own stubs, and does without the package
        del env["PYTHONPATH"]
        shutil.copytree(CHECKOUT / "proto/vipkv/v1", tmp_path / "proto/vipkv/v1")
        generate = re.search(r"`python (-m grpc_tools\.protoc .*?)`", text)[1]
        subprocess.run(["sh", "-c", f'"$0" {generate}', sys.executable], cwd=tmp_path, env=env, check=True)

    for block in blocks:
        done = subprocess.run([sys.executable, "-c", block], cwd=tmp_path, env=env, capture_output=True, text=True, timeout=PATIENCE)
        assert (done.returncode, done.stdout.splitlines()) == (0, re.findall(r"# → (.*)", block)), block + done.stderr
        assert "Traceback" not in done.stderr
