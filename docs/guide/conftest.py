"""Pytest fixtures that run a node on free ports. They need strandline on PATH."""

import os
import socket
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@pytest.fixture
def strandline(tmp_path: Path) -> Iterator[dict[str, str]]:
    """Yield the addresses of a new node, under the keys "kafka" and "admin"."""
    with _node(tmp_path, {"STRANDLINE_BUCKET": f"dir:{tmp_path / 'bucket'}"}) as node:
        yield node


@pytest.fixture
def strandline_on_minio(
    tmp_path: Path, minio_settings: dict[str, str]
) -> Iterator[dict[str, str]]:
    """Like strandline, but the node stores its objects in MinIO, under a new prefix."""
    path, mark, query = minio_settings["STRANDLINE_BUCKET"].partition("?")
    settings = minio_settings | {
        "STRANDLINE_BUCKET": f"{path.rstrip('/')}/test-{uuid.uuid4().hex}{mark}{query}",
        "STRANDLINE_CREATE_BUCKET": "true",
    }
    with _node(tmp_path, settings) as node:
        yield node


@pytest.fixture(scope="session")
def minio_settings(
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[dict[str, str]]:
    """Yield the variables that lead a node to the bucket that all tests share.

    That is the one in STRANDLINE_TEST_BUCKET, or else one in a new minio from PATH.
    """
    if url := os.environ.get("STRANDLINE_TEST_BUCKET"):
        yield {"STRANDLINE_BUCKET": url}
        return
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    home, password = tmp_path_factory.mktemp("minio"), uuid.uuid4().hex
    command = ["minio", "server", "--quiet", f"--address={address}", str(home / "data")]
    env = {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "MINIO_ROOT_USER": "strandline",
        "MINIO_ROOT_PASSWORD": password,
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
    }
    with subprocess.Popen(command, env=env) as minio:
        try:
            # A new node waits until MinIO accepts requests.
            yield {
                "STRANDLINE_BUCKET": f"s3://strandline?region=us-east-1&endpoint=http://{address}",
                "STRANDLINE_S3_ACCESS_KEY": "strandline",
                "STRANDLINE_S3_SECRET_KEY": password,
            }
        finally:
            minio.kill()


@contextmanager
def _node(directory: Path, settings: dict[str, str]) -> Iterator[dict[str, str]]:
    command = [
        "strandline",
        "serve",
        f"--data-dir={directory / 'data'}",
        "--kafka-listen=127.0.0.1:0",
        "--admin-listen=127.0.0.1:0",
        "--groups-initial-rebalance-delay=0s",
    ]
    env = os.environ | settings
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout is not None
            ready = node.stdout.readline().split()
            assert ready[:1] == ["ready"], "the node did not start; see its log"
            yield dict(field.split("=", 1) for field in ready[1:])
        finally:
            node.kill()
