"""Pre-shared keys of the CoAP gateway."""

import hashlib
import hmac

from bench import PATIENCE, Bench, Node, run
from coap_clients import PORT, libcoap
from curl import Api, single

SECRET = "a secret of this check"


def broker(bench: Bench) -> tuple[Node, Api]:
    node, api = single(bench, f"gateway.coap.listen_tls={bench.host}:{PORT + 1}", f"gateway.secret={SECRET}")
    api(200, "PUT", "/v1/topics/t", b"21.5")
    return node, api


def reads(bench: Bench, identity: str, key: str, seconds: int = PATIENCE) -> bool:
    return libcoap("-B", str(seconds), "-u", identity, "-k", key, f"coaps://{bench.host}/ps/t") == "21.5"


def check_keys_fit_tinydtls_and_longer_ones_still_work(bench: Bench) -> None:
    (node, api), name = broker(bench), "meter-0001234-in-the-basement"
    node.command("user", "add", name, "--password", "pw")
    for owner in (api.as_user(name, "pw"), api):
        token = owner(201, "POST", "/v1/tokens").json()
        assert len(token["psk_identity"]) <= 32 and len(token["psk_key"]) == 16
        assert reads(bench, token["psk_identity"], token["psk_key"])

    # The form `ID:ACCOUNT`, whose key has 32 characters.
    parts = [b"heronry gateway", b"psk", b"juliet@localhost", token["id"].encode()]
    key = hmac.digest(SECRET.encode(), b"".join(len(part).to_bytes(8, "big") + part for part in parts), hashlib.sha256)
    assert reads(bench, f"{token['id']}:juliet@localhost", key[:16].hex())


def check_a_device_brings_its_own_key(bench: Bench) -> None:
    (node, api), identity, key = broker(bench), "urn:imei:490154203237518", "from the factory"
    romeo, wanted = api.as_user("romeo"), {"psk_identity": identity, "psk_key_hex": key.encode().hex()}
    token = api(201, "POST", "/v1/tokens", wanted).json()
    assert reads(bench, identity, key)
    romeo(409, "POST", "/v1/tokens", wanted)
    assert romeo(200, "GET", "/v1/tokens").json()["tokens"] == []
    for wrong in [{"psk_key_hex": "abc"}, {"psk_key_hex": "ab"}, {"psk_key": key}, {"psk_identity": ""}]:
        romeo(400, "POST", "/v1/tokens", wanted | wrong)

    api(204, "DELETE", f"/v1/tokens/{token['id']}")
    assert not reads(bench, identity, key, 1)
    romeo(201, "POST", "/v1/tokens", {"psk_identity": identity, "psk_key": key})
    assert reads(bench, identity, key)
    node.command("user", "delete", "romeo")
    assert not reads(bench, identity, key, 1)
    api(201, "POST", "/v1/tokens", wanted)


if __name__ == "__main__":
    run(globals())
