"""Web sessions and files in a cluster whose nodes are killed and drained, with MinIO as the object store."""

import os
import subprocess

from nodes import Bench, run, tool, until
from streams import Bosh, WebSocket
from uploads import get, put, slot, upload


def object_store(bench: Bench) -> list[str]:
    """Starts MinIO, and returns the broker's settings for it."""
    (bench.directory / "s3/bucket").mkdir(parents=True)
    secret, address = os.urandom(16).hex(), f"{bench.host}:5399"
    bench.environment |= {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": secret}
    bench.environment |= {"MINIO_ROOT_USER": "test", "MINIO_ROOT_PASSWORD": secret}
    bench.environment |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "on"}
    bench.spawn([tool("minio.sh"), "server", "--quiet", "--address", address, str(bench.directory / "s3")])
    probe = ["curl", "-sf", f"http://{address}/minio/health/cluster"]
    until(lambda: subprocess.call(probe, env=bench.environment) == 0)
    return ["upload.store=s3://bucket/files", f"upload.s3_endpoint=http://{address}"]


def check_an_uploaded_file_outlives_its_node(bench: Bench) -> None:
    cores, (first, second) = bench.cluster(*object_store(bench))
    stream = WebSocket(first).log_in()
    # One object, and one in several parts.
    files = {upload(first, stream, content): content for content in (b"small", os.urandom(11 << 20))}
    put_url, get_url = slot(stream, 5)
    first.kill()
    cores[0].kill()
    assert [put(second, put_url, body) for body in (b"later", b"again")] == [201, 409]
    for url, content in (files | {get_url: b"later"}).items():
        assert get(second, url).body == content
        assert get(second, url, {"Range": "bytes=-3"}).body == content[-3:]


def check_expired_files_leave_the_bucket(bench: Bench) -> None:
    node = bench.single(*object_store(bench), "upload.retention=4s")
    upload(node, WebSocket(node).log_in(), b"gone")
    until(lambda: node.metric('heronry_upload_files_total{event="expired"}') == 1)
    until(lambda: not list(bench.directory.glob("s3/bucket/files/*/*")))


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
