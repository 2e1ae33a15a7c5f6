"""Backups in shares and buckets that misbehave, and the commands with the paths that operators have."""

import gzip
import http.server
import os
import shutil
import signal
import ssl
import subprocess
import threading
import time
from datetime import datetime, timedelta, timezone
from urllib.parse import parse_qs, urlsplit

from nodes import run, until
from sites import Site

EXPIRY_RULE = b"<Rule><Status>Enabled</Status><NoncurrentVersionExpiration></NoncurrentVersionExpiration></Rule>"


class Bucket(http.server.ThreadingHTTPServer):
    """An imitation of S3, whose attributes choose its faults."""

    def __init__(self, bench, tls=None):
        super().__init__((bench.host, 0), Request)
        self.objects, self.puts = {}, 0
        self.conditions, self.version, self.rules, self.busy_until = "honoured", "null", b"", 0
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.setting = f"backup.s3_endpoint={'https' if tls else 'http'}://{bench.host}:{self.server_port}"
        bench.environment |= {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}
        threading.Thread(target=bench.enter_context(self).serve_forever, daemon=True).start()


class Request(http.server.BaseHTTPRequestHandler):
    server: Bucket

    def reply(self, status, body=b""):
        self.send_response_only(status)
        headers = {"Content-Length": len(body), "ETag": "1", "Last-Modified": self.date_time_string()}
        for name, value in (headers | {"x-amz-version-id": self.server.version}).items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def do_PUT(self):
        bucket, key = self.server, self.path.removeprefix("/bucket/")
        content, conditions = self.rfile.read(int(self.headers["Content-Length"])), self.headers["If-None-Match"] and bucket.conditions
        bucket.puts += 1
        if conditions == "refused":
            self.reply(501, b"<Error><Code>NotImplemented</Code></Error>")
        elif conditions == "honoured" and key in bucket.objects:
            self.reply(412)
        else:
            bucket.objects[key] = content
            self.reply(200)

    def do_GET(self):
        bucket, key, query = self.server, self.path.removeprefix("/bucket/"), parse_qs(urlsplit(self.path).query, True)
        if time.monotonic() < bucket.busy_until:
            self.reply(503, b"<Error><Code>SlowDown</Code></Error>")
        elif "lifecycle" in query:
            self.reply(200, bucket.rules)
        elif "list-type" in query:
            self.reply(200, self.listing(query.get("prefix", [""])[0]).encode())
        else:
            self.reply(200 if key in bucket.objects else 404, bucket.objects.get(key, b""))

    def do_HEAD(self):
        self.do_GET()

    def listing(self, prefix):
        names = {key.removeprefix(prefix).partition("/")[:2] for key in list(self.server.objects) if key.startswith(prefix)}
        facts = "<Size>1</Size><LastModified>2030-01-01T00:00:00Z</LastModified>"
        files = [f"<Contents><Key>{prefix}{name}</Key>{facts}</Contents>" for name, slash in names if not slash]
        folders = [f"<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>" for name, slash in names if slash]
        return f"<ListBucketResult>{''.join(files + folders)}</ListBucketResult>"


def has_problem(site, words):
    until(lambda: words in (site.backup().get("problem") or ""))
    site.refuses(1, words, "backup", "status")


def check_a_share_that_is_missing_or_older_is_never_healthy_in_silence(bench):
    mount, share, snapshot = (bench.directory / name for name in ("mount", "share", "snapshot"))
    site = Site(bench, 0, f"backup.to={mount}").up().add("first")

    def restores(accounts):
        promised = site.reached()
        site.command("user", "passwd", "first@localhost", "--password", promised)
        site.reached()
        assert site.json("restore", str(mount), "--check", "--at", promised)["accounts"] == accounts
        site.command("backup", "status")

    def restart_without_share():
        site.kill()
        mount.rename(share)
        mount.mkdir()
        has_problem(site.up(), "mount the share")
        assert site.attempt("status").returncode == 1 and not list(mount.iterdir())

    restores(1)
    restart_without_share()
    shutil.copytree(share, snapshot)
    site.add("second")
    share.rename(mount)
    restores(2)

    # The share is rolled back while the cluster runs.
    site.process.send_signal(signal.SIGSTOP)
    shutil.rmtree(mount)
    snapshot.rename(mount)
    site.process.send_signal(signal.SIGCONT)
    until(lambda: (site.backup()["gap"] or {}).get("until"))
    restores(2)
    site.command("restore", str(mount), "--check")

    restart_without_share()
    site.command("cluster", "promote", "--force")
    restores(2)

    # An idle cluster writes no mark for the time that it names, until it stops.
    promised = site.reached()
    site.process.terminate()
    site.process.wait()
    last = site.json("backup", "list")[0]["times"][-1]["until"]
    assert datetime.fromisoformat(last) >= datetime.fromisoformat(promised), (last, promised, site.process.returncode)


def check_a_share_that_hangs_is_reported(bench):
    segments = bench.directory / "mount/log/000000000"
    segments.mkdir(parents=True)
    os.mkfifo(segments / "000000000001")
    has_problem(Site(bench, 0, f"backup.to={bench.directory}/mount").up().add("served"), "is slow")


def check_a_bucket_without_conditional_writes_takes_only_single_backups(bench):
    bucket = Bucket(bench)
    bucket.conditions = "ignored"
    site = Site(bench, 0, "backup.to=s3://bucket/all", bucket.setting).up().add("meter")
    has_problem(site, "ignores conditional writes")
    objects, puts = set(bucket.objects), bucket.puts
    until(lambda: bucket.puts > puts + 3)
    assert set(bucket.objects) == objects
    bucket.conditions = "refused"
    site.command("backup", "s3://bucket/monday")
    has_problem(site, "refuses conditional writes")
    assert [(it["backup"], it["kind"]) for it in site.json("backup", "list", "s3://bucket")] == [
        ("s3://bucket/all", "continuous"),
        ("s3://bucket/monday", "single"),
    ]
    # Longer than the library retries.
    bucket.busy_until = time.monotonic() + 5
    assert site.json("restore", "s3://bucket/monday", "--check")["accounts"] == 1


def check_a_versioned_bucket_needs_a_rule_and_a_private_authority_its_file(bench):
    key, certificate = bench.directory / "key.pem", bench.directory / "certificate.pem"
    make = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=s3 -addext basicConstraints=CA:FALSE"
    files = ["-addext", f"subjectAltName=IP:{bench.host}", "-keyout", key, "-out", certificate]
    subprocess.run([*make.split(), *files], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    bucket = Bucket(bench, tls)
    bucket.version = "1"
    site = Site(bench, 0, "backup.to=s3://bucket/all", "backup.keep=8s", bucket.setting)
    site.refuses(10, "AWS_CA_BUNDLE", "backup", "list")
    bench.environment["AWS_CA_BUNDLE"] = str(certificate)
    site.up().reached()
    assert "NoncurrentVersionExpiration" in site.backup()["warnings"][0]
    bucket.rules = EXPIRY_RULE
    until(lambda: not any("versioned" in warning for warning in site.backup()["warnings"]))


def check_commands_take_what_operators_have_and_guess_nothing(bench):
    folder = bench.directory / "backups"
    site = Site(bench, 0, f"backup.to={folder}/all").up().add("meter")
    site.reached()
    site.command("backup", f"{folder}/monday")
    subprocess.run(["tar", "-cf", "monday.tar", "monday"], cwd=folder, check=True)
    archive = (folder / "monday.tar").read_bytes()
    (folder / "monday.tgz").write_bytes(gzip.compress(archive))
    for path in ("monday.tar", "monday.tgz", "monday/manifest.json"):
        assert site.json("restore", f"{folder}/{path}", "--check")["accounts"] == 1
    listed = site.json("backup", "list", str(folder))
    assert [it["kind"] for it in listed] == ["continuous", "single", "archive", "archive"]
    assert site.json("backup", "list")[0]["times"][0]["from"] == site.json("restore", f"{folder}/all", "--check")["times"][0]["from"]

    deep = bench.directory / ("long" * 30)
    shutil.copytree(folder / "monday", deep)
    for form in ("gnu", "pax"):
        subprocess.run(["tar", f"--format={form}", "-cf", "deep.tar", deep.name], cwd=bench.directory, check=True)
        assert site.json("restore", f"{bench.directory}/deep.tar", "--check")["accounts"] == 1

    for content, code, words in ((archive[:1500], 4, "truncated"), (b'{"status": 401}', 2, "neither a tar")):
        (folder / "bad").write_bytes(content)
        site.refuses(code, words, "restore", f"{folder}/bad", "--check")
    site.refuses(2, "several backups", "restore", str(folder), "--check")
    site.refuses(2, "--from-data", "restore", str(site.data), "--check")
    site.refuses(2, "not a backup command", "backup", "verify")

    bench.environment["TZ"] = "EAST-2"
    before = site.reached()
    site.add("later").reached()
    local = datetime.fromisoformat(before).astimezone(timezone(timedelta(hours=2))).replace(tzinfo=None)
    assert site.json("restore", f"{folder}/all", "--check", "--at", str(local))["accounts"] == 1
    site.refuses(2, "add a time of day", "restore", f"{folder}/all", "--at", str(local.date()))


if __name__ == "__main__":
    run(globals())
