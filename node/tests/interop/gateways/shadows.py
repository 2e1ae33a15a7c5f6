"""The device SDK of AWS IoT uses a shadow: the lamp over MQTT 5, its owner and a stranger over MQTT 3.1.1.

It is told the address, the port and the certificates in the working directory, and has its defaults otherwise.
"""

import os
import queue
import threading

import awsiot
from awscrt import mqtt, mqtt_request_response
from awsiot import iotshadow, mqtt5_client_builder, mqtt_connection_builder

PATIENCE = 60
LAMP = {"thing_name": "Lamp"}


def settings(name):
    return {
        "endpoint": os.environ["MQTT_HOST"],
        "port": 8883,
        "cert_filepath": f"{name}.pem",
        "pri_key_filepath": f"{name}.key",
        "ca_filepath": "ca.pem",
        "client_id": name,
    }


def connection(name):
    made = mqtt_connection_builder.mtls_from_path(**settings(name))
    made.connect().result(PATIENCE)
    return made


def shadows(client):
    return iotshadow.IotShadowClientV2(client, mqtt_request_response.ClientOptions(8, 2))


def update(client, version=None, **state):
    request = iotshadow.UpdateShadowRequest(**LAMP, state=iotshadow.ShadowState(**state), version=version)
    return client.update_shadow(request)


def get(client):
    return client.get_shadow(iotshadow.GetShadowRequest(**LAMP))


def code(future):
    error = future.exception(PATIENCE)
    assert isinstance(error, awsiot.V2ServiceException), error
    return error.modeled_error.code


connected = threading.Event()
device = mqtt5_client_builder.mtls_from_path(
    **settings("lamp"), on_lifecycle_connection_success=lambda _: connected.set()
)
device.start()
assert connected.wait(PATIENCE)
juliet, romeo = connection("juliet"), connection("romeo")
lamp, owner, stranger = shadows(device), shadows(juliet), shadows(romeo)

assert code(get(lamp)) == 404
values = {"on": False, "color": {"red": 1, "green": 2}, "modes": ["day", "night"]}
accepted = update(lamp, reported=values).result(PATIENCE)
assert (accepted.version, accepted.state.reported) == (1, values), accepted
assert accepted.metadata.reported["color"]["red"]["timestamp"] == accepted.timestamp.timestamp()
print("ok the lamp reports")

assert update(owner, version=1, desired={"on": True, "color": {"red": 1}}).result(PATIENCE).version == 2
assert code(update(owner, version=1, desired={"on": False})) == 409
shadow = get(owner).result(PATIENCE)
assert (shadow.state.reported, shadow.state.delta) == (values, {"on": True}), shadow
print("ok its owner desires, with a version")

assert [code(get(stranger)), code(update(stranger, desired={"on": False}))] == [403, 403]
print("ok a stranger is rejected")

deltas = queue.Queue()
stream = lamp.create_shadow_delta_updated_stream(
    iotshadow.ShadowDeltaUpdatedSubscriptionRequest(**LAMP), awsiot.ServiceStreamOptions(deltas.put)
)
stream.open()
assert deltas.get(timeout=PATIENCE).state == {"on": True}
update(owner, desired={"color": {"red": 9}}).result(PATIENCE)
delta = deltas.get(timeout=PATIENCE)
assert (delta.version, delta.state) == (3, {"on": True, "color": {"red": 9}}), delta
print("ok the lamp gets the delta that has waited, and the next")

documents = queue.Queue()
subscribed, _ = iotshadow.IotShadowClient(juliet).subscribe_to_shadow_updated_events(
    iotshadow.ShadowUpdatedSubscriptionRequest(**LAMP), mqtt.QoS.AT_LEAST_ONCE, documents.put
)
subscribed.result(PATIENCE)
update(lamp, reported={"on": True, "modes": None}, desired=None, desired_is_nullable=True).result(PATIENCE)
while (changed := documents.get(timeout=PATIENCE)).current.version < 4:
    pass
assert changed.previous.state.desired == delta.state, changed
assert changed.current.state.desired is None and changed.current.state.reported == {"on": True, "color": values["color"]}
print("ok null deletes, and the owner gets both documents")

fan = {**LAMP, "shadow_name": "fan"}
state = iotshadow.ShadowState(reported={"speed": 2})
lamp.update_named_shadow(iotshadow.UpdateNamedShadowRequest(**fan, state=state)).result(PATIENCE)
assert lamp.delete_shadow(iotshadow.DeleteShadowRequest(**LAMP)).result(PATIENCE).version == 5
assert code(get(owner)) == 404
assert owner.get_named_shadow(iotshadow.GetNamedShadowRequest(**fan)).result(PATIENCE).state.reported == {"speed": 2}
print("ok a named shadow outlives the other")

device.stop()
for other in (juliet, romeo):
    other.disconnect().result(PATIENCE)
