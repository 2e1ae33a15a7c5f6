"""Parties of one broker: over the HTTP gateway with curl and PyJWT, and with `heronry party`."""

import json
import os
import pty
import subprocess

import jwt
from bench import PASSWORD, PATIENCE, Bench, Node, run
from cryptography.hazmat.primitives.asymmetric import ec
from curl import Api, assert_described, single

ON = ["trust.enabled=true", "trust.approve=*"]
JWKS = "/.well-known/jwks.json"
PROPOSAL = {
    "title": "Lämpe",
    "text": "First line\n\x1b[2Jstatus      active",
    "parties": {"owner": "juliet", "reader": "romeo"},
    "grants": [{"by": "owner", "to": "reader", "action": "read", "things": ["lamp"], "fields": ["Power"]}],
    "days": 1,
    "price": {"currency": "EUR", "perUse": "0.5"},
}


def with_lamp(bench: Bench) -> tuple[Node, Api]:
    node, api = single(bench, *ON)
    node.command("thing", "add", "lamp", "--password", PASSWORD, "--owner", "juliet")
    api.as_user("lamp")(204, "POST", "/v1/things/report", {"Power": 9, "On": True})
    return node, api


def check_keys_need_no_login_and_are_those_of_the_host(bench: Bench) -> None:
    _, api = single(bench, *ON, "domains=localhost,second.example")
    stranger = Api(bench, "-H", "origin: https://elsewhere.example")

    def kid(path: str, *flags: str) -> str:
        answer = stranger(200, "GET", path, None, *flags)
        assert_described("GET", JWKS, answer)
        assert answer.headers["access-control-allow-origin"] == ["*"]
        return answer.json()["keys"][0]["kid"]

    second = api(200, "GET", "/v1/trust/keys?domain=second.example").json()["keys"][0]["kid"]
    assert kid(JWKS) == api(200, "GET", "/v1/trust/keys").json()["keys"][0]["kid"] != second
    assert kid(JWKS + "?domain=Second.example") == kid(JWKS, "-H", "host: api.second.example:8443") == second
    stranger(404, "GET", JWKS + "?domain=other.example")
    stranger(401, "GET", "/v1/trust/keys")


def check_a_provider_that_is_off_has_no_keys(bench: Bench) -> None:
    _, api = single(bench)
    for path in [JWKS, "/v1/trust/contracts"]:
        assert "the trust provider of localhost" in api(404, "GET", path).json()["detail"]


def check_every_request_of_a_party_over_http(bench: Bench) -> None:
    _, juliet = with_lamp(bench)
    romeo, keys, ids = juliet.as_user("romeo"), {}, {}
    for name, api in [("juliet", juliet), ("romeo", romeo)]:
        keys[name] = ec.generate_private_key(ec.SECP256R1())
        public = jwt.algorithms.ECAlgorithm.to_jwk(keys[name].public_key(), as_dict=True)
        application = {"type": "application", "account": f"{name}@localhost", "key": public, "properties": {"name": name}}
        ids[name] = api(200, "POST", "/v1/trust/identities", {"application": jwt.encode(application, keys[name], "ES256")}).json()["id"]
    hers = f"/v1/trust/identities/{ids['juliet']}"
    assert "properties" not in romeo(200, "GET", hers + "?watch=true").json()
    juliet(200, "POST", hers + "/show", {"visibleTo": ["romeo@localhost"]})
    assert romeo(200, "GET", hers).json()["properties"] == {"name": "juliet"}
    assert [it["id"] for it in juliet(200, "GET", "/v1/trust/identities?status=approved&limit=5").json()["identities"]] == [ids["juliet"]]
    assert romeo(200, "POST", hers + "/verify", {"signature": jwt.encode({"any": "text"}, keys["juliet"], "ES256")}).json()["valid"]
    romeo(400, "POST", hers + "/verify", {"signature": jwt.encode({"any": "text"}, keys["romeo"], "ES256")})
    assert juliet(200, "GET", "/v1/trust/templates").json() == {"templates": []}

    contract = juliet(200, "POST", "/v1/trust/contracts", PROPOSAL).json()
    path = f"/v1/trust/contracts/{contract['terms']['id']}"

    def consent(name: str, role: str, terms: str = contract["digest"]) -> dict:
        content = {"type": "consent", "contract": contract["terms"]["id"], "terms": terms, "role": role, "identity": ids[name]}
        return {"signature": jwt.encode(content, keys[name], "ES256")}

    juliet(200, "POST", path + "/sign", consent("juliet", "owner"))
    romeo(400, "POST", path + "/sign", consent("romeo", "reader", "other terms"))
    romeo(400, "POST", f"/v1/trust/contracts/{32 * '0'}@localhost/sign", consent("romeo", "reader"))
    romeo(403, "GET", "/v1/things/lamp")
    assert romeo(200, "POST", path + "/sign", consent("romeo", "reader")).json()["status"] == "active"
    assert [field["name"] for field in romeo(200, "GET", "/v1/things/lamp").json()["fields"]] == ["Power"]
    assert [it["used"] for it in romeo(200, "GET", "/v1/trust/contracts?status=active").json()["contracts"]] == [1]
    signed = romeo(200, "GET", path + "/statement").json()
    assert signed["statement"]["amount"] == "0.50"
    for form, member in [("csv", "csv"), ("jws", "signature")]:
        assert juliet.attempt("GET", f"{path}/statement?format={form}").body.decode() == signed[member]

    for wrong in ["/v1/trust/contracts/7", "/v1/trust/contracts?status=new", "/v1/trust/keys?domain=a@b", path + "/statement?format=pdf"]:
        juliet(400, "GET", wrong)
    juliet(400, "POST", path + "/end", {"id": "another"})
    juliet.as_user("lamp")(404, "GET", path)

    juliet(200, "POST", hers + "/obsolete")
    assert romeo(200, "GET", path).json()["status"] == "active"
    with_messages = juliet.events("messages=true")
    romeo(200, "POST", f"/v1/trust/identities/{ids['romeo']}/compromised", {"reason": "stolen"})
    romeo(403, "GET", "/v1/things/lamp")
    while '"status":"ended"' not in with_messages.next()["text"].replace("&quot;", '"'):
        pass
    declined = juliet(200, "POST", "/v1/trust/contracts", PROPOSAL).json()["terms"]["id"]
    assert romeo(200, "POST", f"/v1/trust/contracts/{declined}/end").json()["status"] == "ended"


def check_the_commands_take_files_as_they_are_saved_and_refuse_in_a_sentence(bench: Bench) -> None:
    node, _ = with_lamp(bench)

    def party(name: str, *arguments: object, code: int = 0) -> str:
        done = node.attempt("party", "--as", name, "--password", PASSWORD, *map(str, arguments))
        assert done.returncode == code and done.stderr.count("\n") == (code != 0), (arguments, done)
        return (done.stderr if code else done.stdout).strip()

    def saved(name: str, text: str, encoding: str = "utf-8") -> object:
        (bench.directory / name).write_bytes(text.encode(encoding))
        return bench.directory / name

    hers, his = bench.directory / "juliet.key", bench.directory / "romeo.key"
    node.command("party", "key", str(hers))
    written = hers.read_bytes()
    assert "is not overwritten" in party("juliet", "key", hers, code=2)
    assert (hers.read_bytes(), hers.stat().st_mode & 0o777) == (written, 0o600)
    subprocess.run(["openssl", "pkey", "-noout", "-in", hers], check=True)
    subprocess.run(["openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", his], check=True)
    identity = party("juliet", "apply", "--key", hers, "name=Juliet")
    assert identity in party("juliet", "identities")
    assert "Juliet" not in party("romeo", "identity", identity)
    party("juliet", "show", identity, "localhost")
    assert "name=Juliet" in party("romeo", "identity", identity)
    signature = saved("note.jws", jwt.encode({"any": "text"}, written, "EdDSA"))
    assert "juliet@localhost has signed" in party("romeo", "verify", signature, "--identity", identity)

    text = json.dumps(PROPOSAL, indent=2, ensure_ascii=False).replace("\n", "\r\n")
    for encoding in ["utf-8-sig", "utf-16", "utf-16-be"]:
        terms = json.loads(party("juliet", "propose", saved("proposal", text, encoding), "--json"))["terms"]
        assert terms["title"] == "Lämpe"
    assert "U+201C" in party("juliet", "propose", saved("proposal", text.replace('"days"', "“days”")), code=2)
    assert "unknown field `day`" in party("juliet", "propose", saved("proposal", text.replace("days", "day")), code=2)
    assert "line 2 is neither" in party("juliet", "propose", saved("proposal", text, "latin-1"), code=2)
    assert len(json.loads(party("romeo", "contracts", "--json"))) == 3

    contract = terms["id"]
    shown = party("romeo", "contract", contract)
    assert "\ntext        \\u{1b}[2Jstatus" in shown, shown
    assert "no identity with this key" in party("romeo", "sign", contract, "--key", his, "--yes", code=12)
    assert "PRIVATE KEY" in party("romeo", "sign", contract, "--key", signature, "--yes", code=8)
    party("romeo", "apply", "--key", his)
    assert "other terms" in party("romeo", "sign", contract, "--key", his, "--digest", "-other", code=12)
    party("romeo", "sign", contract, "--key", his, "--digest", shown.split("\ndigest")[1].split()[0])
    assert "not attested" in party("romeo", "contract", contract, "--jws", code=12)
    for answer, code in [(b"\n", 1), (b"y\n", 0)]:
        keyboard, terminal = pty.openpty()
        os.write(keyboard, answer)
        command = [bench.options.heronry, "party", "sign", contract, "--key", hers, "--as=juliet", f"--password={PASSWORD}", *node.flags]
        done = subprocess.run(command, stdin=terminal, env=bench.environment, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert done.returncode == code and "Lämpe" in done.stderr and ("active" in done.stdout) == (code == 0), done

    assert "Power" in party("romeo", "read", "lamp")
    statement = party("romeo", "statement", contract, "--json")
    assert "0.50 EUR" in party("juliet", "verify", saved("statement", statement, "utf-16"))
    party("juliet", "verify", saved("statement", statement.replace('"0.50"', '"0.05"', 1)), code=12)
    party("juliet", "compromised", identity)
    assert "compromised" in party("romeo", "verify", signature, "--identity", identity, code=12)
    assert "forbidden" in party("romeo", "read", "lamp", code=12)

    assert "is no id" in party("romeo", "end", "7", code=12)
    assert "not authenticated" in party("nobody", "contracts", code=11)
    assert "cannot be reached" in party("romeo", "contracts", "--server", f"{bench.host}:1", code=10)


if __name__ == "__main__":
    run(globals())
