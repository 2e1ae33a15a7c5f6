"""contracts.py HERONRY: follows docs/access/contracts.md with two federated brokers, in a network of its own.

The word after a block's language is the broker whose operator it is for, or the file that it goes into.
"""

import json
import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Callable
from pathlib import Path
from xml.etree.ElementTree import tostring

import jwt
from network import PATIENCE, black_hole, certificate, run_isolated, serve_names
from servers import HERONRY, Heronry, start
from streams import expect, is_a

GUIDE = (Path(__file__).resolve().parents[4] / "docs/access/contracts.md").read_text()
ADDRESSES = {"bikes": "127.0.0.2", "city": "127.0.0.3"}
USES, UNDER_WAY = 10_000, 200
# The second is for how long a refusal names the exhausted contract.
LIMITS = {"limits.federation.queue_timeout": "10s", "limits.things.readout_timeout": "1h"}


def type_in(commands: str, operator: str = "") -> subprocess.CompletedProcess:
    """Runs commands with the functions and variables of those before. An operator's find that broker."""
    own = {"HERONRY_CONFIG": f"{ADDRESSES[operator]}.toml", "HERONRY_STORAGE__DATA": ADDRESSES[operator]} if operator else {}
    keep = "{ declare -f; echo identity=${identity-} contract=${contract-}; } > shell"
    script = ["bash", "-eo", "pipefail", "-c", f". ./shell\n{commands}\n{keep}"]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(script, env=os.environ | own, text=True, timeout=PATIENCE, check=False, **pipes)


def output(commands: str, operator: str = "", code: int = 0) -> str:
    done = type_in(commands, operator)
    assert done.returncode == code, (commands, done.returncode, done.stdout)
    return done.stdout


def masked(text: str) -> str:
    """Without ids, digests and times. A statement that spans the end of a month has two lines, so only its total counts."""
    text = re.sub(r"(?m)^line +\d{4}-\d\d: .*\n", "", text)
    return re.sub(r"[0-9a-f]{32}@|[\w-]{43}|\d{4}-\d\d-\d\dT[\d:.]+Z", "…", text).strip()


def follow(text: str) -> None:
    for language, word, block in re.findall(r"```(\w+) ?(\S*)\n(.*?)```", text, re.DOTALL):
        if "." in word:
            Path(word).write_text(block)
        elif language == "sh":
            output(block, word)
        elif language == "python":
            subprocess.run([sys.executable, "-B", "-c", block], timeout=PATIENCE, check=True)
        elif language == "console":
            for command, shown in re.findall(r"\$ (.*)\n((?:[^$].*\n)*)", block):
                said = output(command, code=12 if shown.startswith("heronry: ") else 0)
                assert masked(said) == masked(shown), (command, said)


async def read_beyond_the_limit(city: Heronry, left: int) -> None:
    """Of more reads than are left, exactly so many get positions, and none gets a heart rate."""
    office, total = await city.device("traffic"), left + UNDER_WAY
    sent = accepted = refused = readouts = 0
    while accepted + refused < total or readouts < accepted:
        while sent < min(total, accepted + refused + UNDER_WAY):
            sent += 1
            request = f"<req xmlns='urn:xmpp:iot:sensordata' seqnr='{sent}' momentary='true'/>"
            office.send(f"<iq type='get' id='{sent}' to='bike{sent % 2 + 1}@things.bikes.example'>{request}</iq>")
        answer = await office.next()
        if is_a(answer, "message"):
            assert sorted(each.get("name") for each in answer.iter() if each.get("name")) == ["lat", "lon"]
            readouts += 1
        elif answer.get("type") == "result":
            accepted += 1
        else:
            expect(answer, "forbidden")
            refused += 1
    assert (accepted, readouts, refused) == (left, left, UNDER_WAY), (accepted, readouts, refused)


def changed_bytes_are_detected() -> None:
    """By PyJWT all over each document, and by `heronry party verify` in each part."""
    sys.path.insert(0, os.getcwd())
    import auditor

    def changed(text: str, at: int) -> str:
        # Of the last digit of base64 only the high bits count.
        return text[:at] + ("A" if text[at] not in "ABCDEFGHIJKLMNOP" else "w") + text[at + 1 :]

    def refuses(verify: Callable[[str], object], text: str) -> bool:
        try:
            verify(text)
        except (jwt.PyJWTError, ValueError):
            return True
        return False

    for name, domain in [("identity", "city"), ("contract", "bikes"), ("statement", "bikes")]:
        document = Path(f"{name}.jws").read_text().strip()
        key = jwt.PyJWKClient(f"https://{domain}.example/.well-known/jwks.json").get_signing_key_from_jwt(document)
        assert jwt.decode(document, key)["type"] == name
        for at in range(len(document) - 1, -1, -7):
            assert refuses(lambda it: jwt.decode(it, key), changed(document, at)), (name, at)
        assert "signed by   the trust provider of " + domain in output(f"office verify {name}.jws")
        for at in [30, len(document) // 2, len(document) - 5]:
            Path("changed.jws").write_text(changed(document, at))
            output("heronry party verify changed.jws --keys bikes.example=bikes.json --keys city.example=city.json", code=12)
    terms = auditor.signed_terms(Path("contract.jws").read_text().strip(), "bikes.example")
    assert refuses(lambda csv: auditor.statement_of(document, csv.encode(), terms), changed(Path("statement.csv").read_bytes().decode(), 70))


def a_signature_of_pyjwt_gives_rights_until_the_end() -> None:
    """Ann completes the contract that the office has signed over HTTP."""
    output("contract=$(ann contracts | awk '$2 == \"proposed\" { print $1 }'); ann sign $contract --key ann.key --yes")
    assert "59.33" in output("office read bike2@bikes.example")
    output("office end $contract")
    assert "forbidden" in output("office read bike2@bikes.example", code=12)


async def a_partner_that_does_not_answer_gives_no_right(city: Heronry) -> None:
    """First the city's provider is gone while the office signs, then its whole broker."""
    output("contract=$(ann propose positions.json); ann sign $contract --key ann.key --yes")
    contract, identity = json.loads(output("office contract $contract --json")), output("echo $identity").strip()
    await city.stop()
    city.configure({"trust.enabled": False})
    await city.start()
    consent = {"type": "consent", "contract": contract["terms"]["id"], "terms": contract["digest"], "role": "office", "identity": identity}
    sign = json.dumps({"signature": jwt.encode(consent, Path("office.key").read_bytes(), "EdDSA")})
    office = await city.device("traffic")
    refusal = await office.ask(f"<iq type='set' id='1' to='trust.bikes.example'><sign xmlns='urn:heronry:trust:0'>{sign}</sign></iq>")
    assert refusal.findtext(".//{*}text", "").startswith("trust.city.example has not "), tostring(refusal)
    assert "unsigned    office" in output("ann contract $contract")
    assert "forbidden" in output("office read bike2@bikes.example", code=12)

    black_hole(city.ip)
    said = output("ann identity $identity", code=12)
    assert re.fullmatch(r"heronry: the trust provider of city.example (cannot|does not) answer.* \(remote-server-timeout\)\n", said), said


async def main() -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("HERONRY_")]:
        del os.environ[name]
    authority = str(Path("ca.pem").resolve())
    os.environ.update(PATH=f"{Path(HERONRY).parent}:{os.environ['PATH']}", SSL_CERT_FILE=authority, CURL_CA_BUNDLE=authority)
    Path("shell").touch()
    await serve_names("".join(f"{name} A {ip}\n*.{name} A {ip}\n" for name, ip in ADDRESSES.items()))
    brokers = {}
    for name, settings in re.findall(r"```toml (\w+)\n(.*?)```", GUIDE, re.DOTALL):
        domain, ip, keys = f"{name}.example", ADDRESSES[name], tomllib.loads(settings.replace("0.0.0.0", ADDRESSES[name]))
        certificate(domain, f"DNS:{domain},DNS:*.{domain}")
        brokers[name] = Heronry(domain, ip, dict(flat(keys)) | LIMITS)
    await start(*brokers.values())

    before, after = GUIDE.split("## After 10 000 reads")
    follow(before)
    await read_beyond_the_limit(brokers["city"], USES - 2)
    follow(after)
    changed_bytes_are_detected()
    a_signature_of_pyjwt_gives_rights_until_the_end()
    await a_partner_that_does_not_answer_gives_no_right(brokers["city"])


def flat(table: dict, prefix: str = ""):
    for key, value in table.items():
        yield from flat(value, f"{prefix}{key}.") if isinstance(value, dict) else [(prefix + key, value)]


if __name__ == "__main__":
    run_isolated(main)
