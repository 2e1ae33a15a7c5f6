"""TLS as small devices speak it: BearSSL and mbedTLS at every kind of listener, with the size of each record measured."""

import base64
import socket
import ssl
import subprocess
import threading
from contextlib import suppress
from pathlib import Path

from bench import PASSWORD, PATIENCE, Bench, Node, run
from curl import PORT, Api

MQTT, WEBSOCKET, HTTP, AMQP, COAP, SERVERS = 8883, 8084, 8443, 5671, 5684, 5270
VALUE = bytes(range(256)) * 40
LIBRARIES = {"bearssl": ["-lbearssl"], "mbedtls": ["-lmbedtls", "-lmbedx509", "-lmbedcrypto"]}
NO_EXTENDED_MASTER_SECRET = 1  # an option of OpenSSL 3
PROTECTION_BYTES = 24  # explicit nonce and tag

# CONNECT and SUBSCRIBE; the answer is CONNACK, SUBACK and a retained value.
LOGIN = b"\0\4MQTT\4\xc2\0\0\0\0\0\6juliet\0" + bytes([len(PASSWORD)]) + PASSWORD.encode()
SUBSCRIBE = bytes([0x10, len(LOGIN)]) + LOGIN + b"\x82\6\0\1\0\1t\0", 4 + 5 + 6 + len(VALUE), VALUE
BASIC = base64.b64encode(f"juliet:{PASSWORD}".encode())
GET = b"GET /v1/topics/t HTTP/1.1\r\nhost: localhost\r\nauthorization: Basic %s\r\n\r\n" % BASIC, len(VALUE), VALUE[:9000]
UPGRADE = (
    b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n"
    b"sec-websocket-protocol: mqtt\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
    12,
    b"HTTP/1.1 101",
)
STREAM = b"<stream:stream xmlns='jabber:%s' xmlns:stream='http://etherx.jabber.org/streams' to='localhost' version='1.0'>"
# By port: a request, the bytes to wait for, and what they contain.
WITHOUT_BINDINGS = {MQTT: SUBSCRIBE, WEBSOCKET: UPGRADE, HTTP: GET, AMQP: (b"AMQP\3\1\0\0", 8, b"AMQP"), COAP: (b"\0\xe1", 2, b"\xe1")}
XMPP = {5302: (STREAM % b"client", 100, b"<stream:stream"), SERVERS: (STREAM % b"server", 100, b"<stream:stream")}


def broker(bench: Bench, *settings: str) -> Node:
    ports = {"mqtt.listen_tls": MQTT, "mqtt.listen_websocket_tls": WEBSOCKET, "http.listen": PORT, "http.listen_tls": HTTP}
    ports |= {"amqp.listen_tls": AMQP, "coap.listen_tls": COAP}
    listeners = [f"gateway.{key}={bench.host}:{port}" for key, port in ports.items()]
    listeners += ["federation.enabled=true", "federation.listen=", f"federation.listen_tls={bench.host}:{SERVERS}"]
    node = bench.single(*listeners, *settings)
    Api(bench)(200, "PUT", "/v1/topics/t", VALUE)
    return node


def talk(bench: Bench, library: str, port: int, asked: int, certificate: Path | None = None) -> int | str:
    """The longest plaintext in a record of the broker, or the library's error."""
    program, (request, answer_bytes, expected) = bench.directory / library, (WITHOUT_BINDINGS | XMPP)[port]
    if not program.exists():
        subprocess.run(["cc", "-o", program, Path(__file__).with_name(f"{library}.c"), *LIBRARIES[library]], check=True)
    (bench.directory / "request").write_bytes(request)
    pem = (certificate or bench.directory / "0/tls/self-signed.pem").read_text()
    (bench.directory / "der").write_bytes(base64.b64decode(pem.split("-----")[2]))
    command = [program, bench.directory / "request", str(answer_bytes), str(asked), bench.directory / "der"]
    (ours, theirs), records = socket.socketpair(), bytearray()
    with socket.create_connection((bench.host, port), PATIENCE) as wire, ours, theirs:

        def relay() -> None:
            with suppress(OSError):
                while more := wire.recv(1 << 16):
                    records.extend(more)
                    ours.sendall(more)
                ours.shutdown(socket.SHUT_WR)

        threading.Thread(target=relay, daemon=True).start()
        done = subprocess.run(command, stdin=theirs, stdout=wire, stderr=subprocess.PIPE, timeout=PATIENCE, check=False)
        wire.shutdown(socket.SHUT_RD)
    if done.returncode != 0:
        return done.stderr.decode()
    assert expected in done.stderr, (library, port, done.stderr[:200])
    longest = 0
    while len(records) >= 5:
        length = int.from_bytes(records[3:5], "big")
        longest = max(longest, length - (PROTECTION_BYTES if records[0] == 23 else 0))
        del records[: 5 + length]
    return longest


def assert_at_most(limit: int, longest: int | str, port: int) -> None:
    assert isinstance(longest, int) and longest <= limit, (port, longest)


def check_bearssl_gets_in_where_nothing_is_bound_to_the_channel(bench: Bench) -> None:
    node = broker(bench)
    assert talk(bench, "bearssl", MQTT, 16384) > 4096
    for port in WITHOUT_BINDINGS:
        assert_at_most(512, talk(bench, "bearssl", port, 512), port)
    for port in XMPP:
        assert talk(bench, "bearssl", port, 16384) == "error 296", "the alert handshake_failure"
    assert node.metric('heronry_edge_tls_handshake_failures_total{reason="extended-master-secret"}') == 1


def check_only_the_extended_master_secret_allows_resumption(bench: Bench) -> None:
    broker(bench)
    for port in (MQTT, HTTP):
        for options, is_resumed in [(0, True), (NO_EXTENDED_MASTER_SECRET, False)]:
            context, session = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), None
            context.load_verify_locations(bench.directory / "0/tls/self-signed.pem")
            context.maximum_version, context.options = ssl.TLSVersion.TLSv1_2, context.options | options
            for _ in range(2):
                plain = socket.create_connection((bench.host, port), PATIENCE)
                with context.wrap_socket(plain, server_hostname="localhost", session=session) as tls:
                    session, was_resumed = tls.session, tls.session_reused
            assert was_resumed == is_resumed, (port, options)


def check_a_key_requires_the_extended_master_secret(bench: Bench) -> None:
    broker(bench, "tls.extended_master_secret_required=true")
    for port in WITHOUT_BINDINGS:
        assert talk(bench, "bearssl", port, 16384) == "error 296", port
    assert talk(bench, "mbedtls", MQTT, 16384) > 4096


def check_mbedtls_gets_the_records_that_it_asks_for(bench: Bench) -> None:
    broker(bench)
    for port in WITHOUT_BINDINGS | XMPP:
        # The broker's first flight is longer than that, its certificate is not.
        assert_at_most(512, talk(bench, "mbedtls", port, 512), port)
    assert 2048 < talk(bench, "mbedtls", MQTT, 4096) <= 4096


def check_a_key_bounds_the_records_to_those_that_cannot_ask(bench: Bench) -> None:
    broker(bench, "tls.record_bytes_max=512")
    for port in WITHOUT_BINDINGS | XMPP:
        assert_at_most(512, talk(bench, "mbedtls", port, 16384), port)


def check_a_device_that_has_only_rsa_is_shown_that_certificate(bench: Bench) -> None:
    files = {}
    for name, key in [("ecdsa", ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]), ("rsa", ["rsa:2048"])]:
        files[name] = bench.directory / f"{name}.pem"
        command = ["openssl", "req", "-x509", "-nodes", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        made = subprocess.run([*command, "-keyout", "-", "-newkey", *key], capture_output=True, text=True, check=True).stdout
        at = made.index("-----BEGIN CERTIFICATE")
        files[name].write_text(made[at:] + made[:at])
    broker(bench, f"tls.certificate={files['ecdsa']}", f"tls.key={files['ecdsa']}", f"tls.further_certificates={files['rsa']}")
    for port in (MQTT, HTTP):
        for file in files.values():
            assert_at_most(512, talk(bench, "bearssl", port, 512, file), port)


if __name__ == "__main__":
    run(globals())
