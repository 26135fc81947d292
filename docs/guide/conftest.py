"""A pytest fixture that runs a node on free ports. It needs strandline on PATH."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.fixture
def strandline(tmp_path: Path) -> Iterator[dict[str, str]]:
    """Yield the addresses of a new node, under the keys "kafka" and "admin"."""
    command = [
        "strandline",
        "serve",
        f"--data-dir={tmp_path / 'data'}",
        f"--bucket=dir:{tmp_path / 'bucket'}",
        "--kafka-listen=127.0.0.1:0",
        "--admin-listen=127.0.0.1:0",
        "--groups-initial-rebalance-delay=0s",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout is not None
            ready = node.stdout.readline().split()
            assert ready[:1] == ["ready"], "the node did not start; see its log"
            yield dict(field.split("=", 1) for field in ready[1:])
        finally:
            node.kill()
