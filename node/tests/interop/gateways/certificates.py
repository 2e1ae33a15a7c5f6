"""Client certificates as OpenSSL makes them, over all protocols and at listeners of each mode; anonymous MQTT."""

import base64
import http.client
import signal
import socket
import ssl
import subprocess
from pathlib import Path

from amqp import SASL, frame
from bench import PASSWORD, PATIENCE, Bench, Node, Pod, run, until
from operators import STREAM, field, logged, parsed

EC, RSA = "ec -pkeyopt ec_paramgen_curve:P-256", "rsa:2048"
VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]
OPTIONAL, REQUIRED, IDENTITY, NEVER, WSS, HTTPS, AMQPS, COAPS = 8883, 8884, 8885, 8886, 8084, 8443, 5671, 5684
EXTERNAL = b"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='EXTERNAL'>=</auth>"
POLICY = "[[rule]]\nwho = ['role:pumps']\nallow = ['publish', 'subscribe']\ntopics = ['${attribute.site}/${account}']\n"


class Authority:
    """An authority of X.509 version 1, with a revocation list."""

    def __init__(self, bench: Bench, name: str, key: str = EC) -> None:
        self.directory, self.serial = bench.directory / name, 0
        self.directory.mkdir()
        settings = "database=index\ncrlnumber=number\ncertificate=ca.pem\nprivate_key=ca.key\ndefault_md=sha256"
        files = {"ca.cnf": f"[ca]\ndefault_ca=own\n[own]\n{settings}\n", "index": "", "number": "01\n"}
        for file, text in {**files, "v3": "basicConstraints=CA:FALSE\n"}.items():
            (self.directory / file).write_text(text)
        self.openssl(f"req -newkey {key} -nodes -keyout ca.key -out ca.csr -subj /CN=authority")
        self.openssl("x509 -req -in ca.csr -key ca.key -out ca.pem")
        self.revoke()

    def openssl(self, words: str, *more: str) -> str:
        command = ["openssl", *words.split(), *more]
        return subprocess.run(command, cwd=self.directory, check=True, capture_output=True, text=True).stdout

    def issue(self, subject: str, key: str = EC, v1: bool = True) -> Path:
        """The certificate's file; its key is beside it."""
        self.serial += 1
        n, sign = self.serial, f"-in {self.serial}.csr -CA ca.pem -CAkey ca.key -set_serial {self.serial} -out {self.serial}.pem"
        self.openssl(f"req -newkey {key} -nodes -keyout {n}.key -out {n}.csr -subj", subject)
        self.openssl(f"x509 -req {sign} {'' if v1 else '-extfile v3'}")
        if v1 and "Version: 1" not in self.openssl(f"x509 -in {n}.pem -noout -text"):
            self.openssl(f"req -x509v1 -config /dev/null {sign}")  # from OpenSSL 3.2 on
        return self.directory / f"{n}.pem"

    def revoke(self, *certificates: Path) -> None:
        for certificate in certificates:
            self.openssl(f"ca -config ca.cnf -revoke {certificate.name}")
        self.openssl("ca -config ca.cnf -gencrl -crldays 1 -out crl.new")
        (self.directory / "crl.new").replace(self.directory / "crl.pem")

    def settings(self) -> list[str]:
        return [f"tls.client_ca={self.directory}/ca.pem", f"tls.client_crl={self.directory}/crl.pem"]


class Device:
    """A client with this certificate, or with none. It resumes the TLS session of its last connection."""

    def __init__(self, bench: Bench, certificate: Path | None, version: ssl.TLSVersion = VERSIONS[1]) -> None:
        self.bench, self.tls, self.session = bench, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), None
        self.tls.check_hostname, self.tls.verify_mode, self.tls.maximum_version = False, ssl.CERT_NONE, version
        if certificate:
            self.tls.load_cert_chain(certificate, certificate.with_suffix(".key"))

    def open(self, port: int, starttls: bool = False) -> "Device":
        self.socket = self.bench.enter_context(socket.create_connection((self.bench.host, port), PATIENCE))
        if starttls:
            self.ask(STREAM + b"<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'/>", b"<proceed")
        if port > 2000:
            self.socket = self.bench.enter_context(self.tls.wrap_socket(self.socket, session=self.session))
        return self

    def ask(self, data: bytes, *ends: bytes) -> bytes:
        """Sends, and reads until one of these has come or the connection has ended."""
        self.socket.sendall(data)
        answer = self.socket.recv(4096)
        while ends and not any(end in answer for end in ends) and (more := self.socket.recv(4096)):
            answer += more
        return answer

    def mqtt(self, port: int, *credentials: str) -> int | None:
        """The code of CONNACK; None if TLS has ended."""
        try:
            answer = self.open(port).ask(connect(*credentials))
        except (ssl.SSLError, ConnectionError):
            return None
        self.session = getattr(self.socket, "session", None)
        return answer[3] if answer else None

    def upgrade(self, port: int, protocol: str, origin: str = "https://broker") -> bytes:
        """The status of a WebSocket handshake."""
        head = ["GET /ws HTTP/1.1", "Host: broker", f"Origin: {origin}", "Upgrade: websocket", "Connection: Upgrade"]
        head += ["Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {base64.b64encode(bytes(16)).decode()}"]
        text = "\r\n".join([*head, f"Sec-WebSocket-Protocol: {protocol}", "", ""])
        return self.open(port).ask(text.encode(), b"\r\n\r\n").split()[1]

    def put(self, topic: str, **headers: str) -> int:
        connection = http.client.HTTPSConnection(self.bench.host, HTTPS, timeout=PATIENCE, context=self.tls)
        self.bench.callback(connection.close)
        connection.request("POST", f"/v1/topics/{topic}", b"1", headers)
        return connection.getresponse().status


def connect(*credentials: str) -> bytes:
    flags = [0x02, 0x82, 0xC2][len(credentials)]
    body = field("MQTT") + bytes([4, flags, 0, 0]) + b"".join(map(field, ["", *credentials]))
    return bytes([0x10, len(body)]) + body


def message(kind: int, data: bytes) -> bytes:
    """A WebSocket frame of fewer than 126 bytes, with a mask of zeros."""
    return bytes([0x80 | kind, 0x80 | len(data), 0, 0, 0, 0]) + data


def broker(bench: Bench, authority: Authority, *settings: str) -> tuple[Node, Path]:
    ports = ",".join(f"{bench.host}:{port}" for port in (OPTIONAL, REQUIRED, IDENTITY, NEVER))
    own = [f"gateway.mqtt.listen_tls={ports}", "tls.client_identity=common-name"]
    return logged(bench, *authority.settings(), *own, *settings)


def modes(bench: Bench, modes: dict[int, str]) -> str:
    return "tls.client_listeners=" + ",".join(f"{bench.host}:{port}={mode}" for port, mode in modes.items())


def clients(node: Node) -> set[str]:
    return {line.split("@")[0] for line in node.command("session", "list").splitlines() if "@localhost/" in line}


def check_version_1_is_verified_with_each_key_and_version_and_ends_when_it_is_revoked(bench: Bench) -> None:
    ours, others = Authority(bench, "ours", RSA), Authority(bench, "others")
    node, _ = broker(bench, ours, "tls.client_v1=true")
    good, forged = [ours.issue("/CN=juliet", key) for key in (EC, RSA)], others.issue("/CN=juliet")
    for version in VERSIONS:
        for certificate in good:
            device = Device(bench, certificate, version)
            assert [device.mqtt(OPTIONAL), device.mqtt(OPTIONAL), device.socket.session_reused] == [0, 0, True]
        assert Device(bench, forged, version).mqtt(OPTIONAL) is None
    ours.revoke(good[1])
    node.process.send_signal(signal.SIGHUP)
    assert device.socket.recv(1) == b"" and device.mqtt(OPTIONAL) is None
    assert Device(bench, good[0]).mqtt(OPTIONAL) == 0


def check_each_listener_has_its_mode_and_each_refusal_its_reason(bench: Bench) -> None:
    ours, anonymous = Authority(bench, "ours"), [f"gateway.mqtt.anonymous_listeners={bench.host}:{NEVER}"]
    own = modes(bench, {REQUIRED: "required", IDENTITY: "identity", NEVER: "never"})
    node, log = broker(bench, ours, own, "auth.admins=romeo@localhost", "gateway.mqtt.anonymous=true", *anonymous)
    juliet, ports = ours.issue("/CN=Juliet", v1=False), (OPTIONAL, REQUIRED, IDENTITY, NEVER)
    for certificate, credentials, expected in [
        (juliet, [], [0, 5, 0, 0]),
        (juliet, ["romeo", "wrong"], [4, 4, 0, 4]),
        (None, ["romeo", PASSWORD], [0, None, None, 0]),
        (None, [], [5, None, None, 0]),
    ]:
        assert [Device(bench, certificate).mqtt(port, *credentials) for port in ports] == expected, (credentials, expected)
    assert clients(node) >= {"juliet", "romeo", "anonymous-" + "0" * 32}
    for version in VERSIONS:
        device = Device(bench, None, version)
        assert [device.mqtt(port, "romeo", PASSWORD) for port in (OPTIONAL, REQUIRED)] == [0, None], "it is not resumed"
    assert Device(bench, None).mqtt(1883) == 5
    assert "reserved" in node.attempt("user", "add", "anonymous-" + "0" * 32, "--password", PASSWORD).stderr
    for subject, v1, code, reason in [
        ("/CN=romeo", False, 4, "reason=administrator"),
        ("/CN=nobody", False, 4, "reason=unknown-account"),
        ("/CN=juliet/CN=romeo", False, 5, "reason=certificate-with-several-names"),
        ("/CN=#", False, 5, "reason=certificate-with-unusable-name"),
        ("/O=juliet", False, 5, "reason=certificate-without-name"),
        ("/CN=juliet", True, None, "X.509 version 1 needs tls.client_v1 = true"),
    ]:
        device = Device(bench, ours.issue(subject, v1=v1))
        assert device.mqtt(IDENTITY) == code, subject
        until(lambda: reason in log.read_text())


def check_a_certificate_with_an_unusable_name_is_not_anonymous(bench: Bench) -> None:
    ours = Authority(bench, "ours")
    _, log = broker(bench, ours, "gateway.mqtt.anonymous=true")
    assert Device(bench, None).mqtt(OPTIONAL) == 0
    assert Device(bench, ours.issue("/CN=#", v1=False)).mqtt(OPTIONAL) == 5
    until(lambda: "reason=certificate-with-unusable-name" in log.read_text())


def check_a_common_name_makes_an_account_with_a_role_over_every_protocol(bench: Bench) -> None:
    ours, at = Authority(bench, "ours"), f"{bench.host}:"
    own = [f"gateway.mqtt.listen_websocket_tls={at}{WSS}", f"gateway.http.listen_tls={at}{HTTPS}"]
    own += [f"gateway.amqp.listen_tls={at}{AMQPS}", f"gateway.coap.listen_tls={at}{COAPS}", "tls.client_v1=true"]
    own += ["tls.client_create_accounts=true", "tls.client_roles=${ou}", "tls.client_attributes=site=${l}"]
    asking = dict.fromkeys([WSS, HTTPS, AMQPS, COAPS, 5304], "optional")
    node, _ = broker(bench, ours, *own, modes(bench, {**asking, IDENTITY: "subject"}))
    (policy := bench.directory / "policy.toml").write_text(POLICY)
    node.command("policy", "apply", str(policy))
    certificate = ours.issue("/L=north/OU=pumps/CN=AA:BB")
    pump, subscribe = Device(bench, certificate), b"\x82\x1e\0\1" + field("north/AA:BB") + b"\0" + field("south/AA:BB") + b"\0"

    assert pump.mqtt(OPTIONAL) == 0 and pump.ask(subscribe)[4:] == b"\0\x80"
    assert Device(bench, certificate).mqtt(IDENTITY) == 0
    assert r"cn=aa\3abb,ou=pumps,l=north@localhost" in node.command("user", "list")
    web = Device(bench, certificate)
    assert web.upgrade(WSS, "mqtt", "https://elsewhere.example") == b"403"
    assert web.upgrade(WSS, "mqtt") == b"101" and web.ask(message(2, connect()))[2:] == b"\x20\2\0\0"

    assert web.upgrade(5304, "xmpp") == b"101"
    web.ask(message(1, b"<open xmlns='urn:ietf:params:xml:ns:xmpp-framing' to='localhost' version='1.0'/>"), b"EXTERNAL")
    assert b"<success" in web.ask(message(1, EXTERNAL), b"<success", b"<failure")
    for port, starttls in [(5302, False), (5301, True)]:
        assert b"<success" in Device(bench, certificate).open(port, starttls).ask(STREAM + EXTERNAL, b"<success", b"<failure")

    statuses = [web.put("north/AA:BB"), web.put("south/AA:BB")]
    assert statuses == [200, 403] and pump.ask(b"").endswith(b"1"), statuses
    assert web.put("north/AA:BB", Origin="https://elsewhere.example") == Device(bench, None).put("north/AA:BB") == 401
    assert web.put("north/AA:BB", Authorization="Certificate made-up") == 401
    outcome = Device(bench, certificate).open(AMQPS).ask(SASL + frame(0x41, b"\xa3\x08EXTERNAL", kind=1), b"\x53\x44")
    assert b"EXTERNAL" in outcome and outcome.endswith(b"\x50\0"), outcome
    # A CSM, and PUT with the options Uri-Path; 2.04 is the answer.
    options = b"\xb2ps\x05north\x05AA:BB\xff2"
    assert Device(bench, certificate).open(COAPS).ask(b"\0\xe1" + bytes([0xD0, len(options) - 13, 3]) + options, b"\0\x44").endswith(b"\0\x44")

    ours.revoke(certificate)
    node.process.send_signal(signal.SIGHUP)
    until(lambda: not any("aa" in name for name in clients(node)))
    assert "aa" in node.command("device", "list", "--offline", "--where", "role=pumps", "--where", "attribute.site=north")


def check_a_command_revokes_one_certificate_in_every_protocol(bench: Bench) -> None:
    ours = Authority(bench, "ours")
    own = [f"gateway.http.listen_tls={bench.host}:{HTTPS}", modes(bench, {HTTPS: "optional", REQUIRED: "required"})]
    node, _ = broker(bench, ours, "tls.client_v1=true", "limits.edge.ping_after=0s", *own)
    stolen, renewed = ours.issue("/CN=juliet"), ours.issue("/CN=juliet", v1=False)
    thief, disguised, juliet = Device(bench, stolen), Device(bench, stolen), Device(bench, renewed)
    assert [thief.mqtt(OPTIONAL), disguised.mqtt(REQUIRED, "romeo", PASSWORD), juliet.mqtt(OPTIONAL), thief.put("a")] == [0, 0, 0, 200]

    def count(condition: str) -> int:
        return int(node.command("device", "list", "--online", "--count", "--where", condition))

    assert [count("certificate.serial=01"), count("certificate.expires_in<31d"), count("certificate.expires_in<29d")] == [3, 4, 0]
    assert "several clients" in node.attempt("certificate", "revoke", "juliet").stderr
    assert "32 hexadecimal digits" in node.attempt("certificate", "revoke", "--id", "ab" * 32).stderr
    assert "serial 01" in node.command("certificate", "revoke", "--file", str(stolen))
    assert thief.socket.recv(1) == disguised.socket.recv(1) == b"" and thief.mqtt(OPTIONAL) is None
    until(lambda: count("certificate.serial=01") == 0)
    assert juliet.ask(b"\xc0\0") == b"\xd0\0"
    revoked = parsed(node, "certificate", "list")
    assert parsed(node, "device", "show", "romeo")["account"]["certificate"] == revoked
    node.command("certificate", "restore", revoked["id"])
    assert Device(bench, stolen).mqtt(OPTIONAL) == 0


def check_a_gateway_process_refuses_a_revoked_certificate_with_a_right_password(bench: Bench) -> None:
    ours, secret, accept = Authority(bench, "ours"), "gateway.secret=a secret of the check", f"{bench.host}:5224"
    node, _ = broker(bench, ours, secret, f"gateway.accept={accept}")
    own = [f"gateway.broker={accept}", f"gateway.http.listen_tls={bench.host}:{HTTPS}", modes(bench, {HTTPS: "required"})]
    early, late, good = (ours.issue("/CN=juliet", v1=False) for _ in range(3))
    login = "Basic " + base64.b64encode(f"romeo:{PASSWORD}".encode()).decode()

    def passes(certificate: Path) -> bool:
        try:
            return Device(bench, certificate).put("a", Authorization=login) == 200
        except (ssl.SSLError, ConnectionError):
            return False

    node.command("certificate", "revoke", "--file", str(early))
    revoked = parsed(node, "certificate", "list")
    pod = Pod(bench, 1, secret, *ours.settings(), *own).start().ready()
    assert [passes(it) for it in (early, late, good)] == [False, True, True]
    thief = Device(bench, late).open(HTTPS)
    node.command("certificate", "revoke", "--file", str(late))
    assert thief.socket.recv(1) == b"" and not passes(late)
    assert [it.metric("heronry_tls_revoked_certificates") for it in (node, pod)] == [2, 2]
    node.command("certificate", "restore", revoked["id"])
    until(lambda: passes(early))


if __name__ == "__main__":
    run(globals())
