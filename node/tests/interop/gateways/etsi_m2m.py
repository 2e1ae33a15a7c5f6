"""ETSI M2M: the server against the published schemas, and the client against a second broker."""

from base64 import b64decode

from bench import PASSWORD, Bench, Node, Receiver, run, until
from m2m_clients import PORT, Mca, Mia, basic, etsi, single, texts, valid

STATE = "applications/lamp/containers/state"
INSTANCES = f"{STATE}/contentInstances"


def lamp(bench: Bench) -> Mia:
    single(bench)
    mia, labels = Mia(bench), "<m:searchStrings><m:searchString>Type/&lt;lamp</m:searchString></m:searchStrings>"
    expires = "<m:expirationTime>2999-01-01T01:00:00+01:00</m:expirationTime>"
    created = mia(201, "POST", "applications", etsi("application", expires + labels, "lamp"))
    assert texts(created, "expirationTime") == ["2999-01-01T00:00:00.000Z"]
    mia(
        201,
        "POST",
        "applications/lamp/containers",
        etsi("container", "<m:maxNrOfInstances>2</m:maxNrOfInstances>", "state"),
    )
    assert mia.response.headers["Location"] == f"/m2m/heronry/{STATE}"
    return mia


def crawl(mia: Mia, uri: str, seen: set[str]) -> set[str]:
    """Retrieves, and so validates, every resource that can be reached from this one."""
    seen.add(uri)
    for element in mia(200, "GET", uri).iter():
        if (element.text or "").startswith("heronry/") and element.text not in seen:
            crawl(mia, element.text, seen)
    return seen


def check_resources_rights_and_groups(bench: Bench) -> None:
    mia, romeo = lamp(bench), Mia(bench, "romeo")
    for body in ["<a/>", "<b/>", etsi("contentInstance", "<m:content>/wA=</m:content>", "last")]:
        mia(201, "POST", INSTANCES, body)
    assert [mia(200, "GET", f"{INSTANCES}/{name}/content") for name in ("oldest", "latest")] == [b"<b/>", b"\xff\0"]
    assert texts(mia(200, "GET", INSTANCES), "currentByteSize") == ["6"]
    assert texts(mia(200, "GET", "discovery?searchString=type/%3Clamp"), "reference") == ["heronry/applications/lamp"]
    assert texts(mia(200, "GET", "discovery?maxSize=1"), "truncated") == ["true"]

    flags = "<m:permissionFlags><m:flag>READ</m:flag></m:permissionFlags>"
    holders = "<m:permissionHolders><m:holderRefs><m:holderRef>romeo</m:holderRef></m:holderRefs></m:permissionHolders>"
    mia(201, "POST", "accessRights", etsi("accessRight", "<m:selfPermissions/>", "r"))
    mia(200, "PUT", STATE, etsi("container", "<m:accessRightID>heronry/accessRights/r</m:accessRightID>"))
    assert texts(romeo(401, "GET", f"{INSTANCES}/latest"), "statusCode") == ["STATUS_PERMISSION_DENIED"]
    mia(
        200,
        "PUT",
        "accessRights/r",
        etsi("accessRight", f"<m:permissions><m:permission>{flags}{holders}</m:permission></m:permissions>"),
    )
    romeo(200, "GET", f"{INSTANCES}/latest")

    Mca(bench).create("", "cnt", rn="a")
    Mca(bench).create("a", "cnt", rn="b")
    members = "".join(f"<reference>heronry/{uri}</reference>" for uri in (STATE, "containers/a%2Fb"))
    mia(
        201,
        "POST",
        "groups",
        etsi("group", f"<m:memberType>CONTAINER</m:memberType><m:members>{members}</m:members>", "g"),
    )
    responses = romeo(200, "POST", "groups/g/membersContent/contentInstances", "<c/>")
    assert texts(responses, "statusCode") == ["STATUS_PERMISSION_DENIED", "STATUS_CREATED"]
    assert Mca(bench).contents("a/b") == ["<c/>"]
    assert {f"heronry/{INSTANCES}/last", "heronry/containers/a%2Fb", "heronry/groups/g"} <= crawl(mia, "", set())

    for body in [
        "",
        "<a",
        etsi("group"),
        etsi("container", "<m:creationTime/>"),
        etsi("container", "<m:expirationTime/>"),
    ]:
        mia(400, "POST", "containers", body)
    mia(400, "POST", INSTANCES, etsi("contentInstance", "<m:content>?</m:content>"))
    mia(400, "POST", "subscriptions", etsi("subscription"))
    mia(405, "PUT", f"{INSTANCES}/last", etsi("contentInstance"))
    mia(409, "POST", "applications", etsi("application", "", "lamp"))
    mia(204, "DELETE", "applications/lamp")
    mia(404, "GET", STATE)


def check_notifications(bench: Bench) -> None:
    mia = lamp(bench)

    def subscribe(uri: str, criteria: str = "") -> Receiver:
        receiver = Receiver(bench)
        mia(
            201,
            "POST",
            f"{uri}/subscriptions",
            etsi("subscription", f"{criteria}<m:contact>{receiver.url}</m:contact>"),
        )
        return receiver

    def notified(receiver: Receiver, status: str) -> bytes:
        notify = valid(receiver.next().body)
        assert texts(notify, "statusCode") == [status]
        assert texts(mia(200, "GET", notify.findtext("subscriptionReference")), "contact") == [receiver.url]
        return b64decode(notify.findtext("representation"))

    whole, applications = subscribe(INSTANCES), subscribe("applications")
    brief = subscribe(INSTANCES, "<m:filterCriteria><ifMatch>content</ifMatch></m:filterCriteria>")
    Mca(bench).create("lamp/state", "cin", con="on")
    assert texts(valid(notified(whole, "STATUS_OK")), "content") == ["b24="]
    assert notified(brief, "STATUS_OK") == b"on"
    mia(204, "DELETE", "applications/lamp")
    assert valid(notified(applications, "STATUS_DELETED")).get("appId") == "lamp"


def check_the_client(bench: Bench) -> None:
    scl, address = lamp(bench), f"{bench.host}:{PORT + 1}"
    remote = [f"url=http://{bench.host}:{PORT}/om2m/heronry", "standard=etsi", f"credentials={basic('juliet')}"]
    remote += ["account=juliet", f"password={PASSWORD}", "export=plant/7", f"import={STATE}"]
    settings = [f"listen={address}", f"public_url=http://{address}", *(f"remote.{setting}" for setting in remote)]
    Node(bench, 1, *(f"gateway.onem2m.{setting}" for setting in settings)).start().ready().with_accounts()
    ours, theirs = Mca(bench, port=PORT + 1), Mca(bench)
    until(lambda: theirs.contents("heronry/plant.7") == [])
    ours.create("plant/7", "cin", con="21.5")
    until(lambda: theirs.contents("heronry/plant.7") == ["21.5"])

    def imported() -> bool:
        scl(201, "POST", INSTANCES, "<on/>")
        return "<on/>" in (ours.contents(f"remote/{STATE}") or [])

    until(imported)
    ours(4004, "POST", f"/notify/{'0' * 32}/{STATE}", "{}")


run(globals())
