"""Web sessions and files in a cluster whose nodes are killed and drained, with moto as the object store."""

import os
import subprocess
from pathlib import Path

from nodes import Bench, run, tool, until
from streams import Bosh, WebSocket
from uploads import get, put, slot, upload

HERE = Path(__file__).parent
S3_PORT = 5399


def object_store(bench: Bench) -> list[str]:
    """Starts an S3 server, and returns the broker's settings for it."""
    python = tool("venv.sh", str(HERE / "s3-requirements.txt"))
    server = bench.spawn([python, str(HERE / "s3_server.py"), bench.host, str(S3_PORT)], stdout=subprocess.PIPE)
    key, secret = server.stdout.readline().split()
    bench.environment |= {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}
    return ["upload.store=s3://bucket/files", f"upload.s3_endpoint=http://{bench.host}:{S3_PORT}"]


def objects(bench: Bench) -> int:
    """How many the bucket has."""
    user = "{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}".format_map(bench.environment)
    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", user, "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    command = ["curl", "-sSf", *signed, f"http://{bench.host}:{S3_PORT}/bucket"]
    return subprocess.check_output(command, env=bench.environment).count(b"<Key>")


def check_an_uploaded_file_outlives_its_node(bench: Bench) -> None:
    cores, (first, second) = bench.cluster(*object_store(bench))
    stream = WebSocket(first).log_in()
    # One object, and one in several parts.
    files = {upload(first, stream, content): content for content in (b"small", os.urandom(11 << 20))}
    put_url, get_url = slot(stream, 5)
    first.kill()
    cores[0].kill()
    assert [put(second, put_url, body) for body in (b"later", b"again")] == [201, 409]
    # Each has its content and its description.
    assert objects(bench) >= 6
    for url, content in (files | {get_url: b"later"}).items():
        assert get(second, url).body == content
        assert get(second, url, {"Range": "bytes=-3"}).body == content[-3:]


def check_expired_files_leave_the_bucket(bench: Bench) -> None:
    node = bench.single(*object_store(bench), "upload.retention=4s")
    upload(node, WebSocket(node).log_in(), b"gone")
    until(lambda: node.metric('heronry_upload_files_total{event="expired"}') == 1)
    until(lambda: objects(bench) == 0)


def check_a_wrong_secret_stores_nothing(bench: Bench) -> None:
    settings, right = object_store(bench), dict(bench.environment)
    bench.environment["AWS_SECRET_ACCESS_KEY"] = "wrong"
    node = bench.single(*settings)
    assert put(node, slot(WebSocket(node).log_in(), 4)[0], b"lost") >= 500
    bench.environment = right
    assert objects(bench) == 0


def check_sessions_outlive_each_core_and_a_drained_edge(bench: Bench) -> None:
    cores, (first, second) = bench.cluster()
    streams = [binding(first).log_in().resumable() for binding in (WebSocket, Bosh)]
    for core in cores:
        core.kill()
        assert all(stream.echoes(f"without {core.number}") and slot(stream, 1) for stream in streams)
        core.start().ready()
    until(lambda: first.attempt("cluster", "status", "--check").returncode == 0)
    streams[-1].hold()
    second.command("cluster", "drain", "{}:{}".format(*first.address("peer.listen")))
    assert [stream.error() for stream in streams] == ["system-shutdown"] * 2
    assert all(type(stream)(second).resume(stream).echoes() for stream in streams)


if __name__ == "__main__":
    run(globals())
