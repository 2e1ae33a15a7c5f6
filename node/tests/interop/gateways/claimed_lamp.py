"""A lamp registers with mosquitto_pub, and Juliet claims it with slixmpp. The working directory has `ca.pem`."""

import asyncio
import json
import os
import subprocess
from xml.etree import ElementTree

from slixmpp import ClientXMPP

HOST = os.environ["MQTT_HOST"]


async def claim():
    client = ClientXMPP("juliet@localhost", "wherefore")
    client.ca_certs = "ca.pem"
    # The broker's certificate names the address of the test, and not the domain.
    client.ssl_context.check_hostname = False
    client.connect(HOST, 5223)
    await client.wait_until("session_start")
    request = client.make_iq_set(ito="things.localhost")
    request.append(ElementTree.fromstring("<mine xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='k'/></mine>"))
    assert "lamp@localhost" in str(await request.send())
    await client.disconnect()


login = ["-h", HOST, "-u", "lamp", "-P", "wherefore"]
registration = ["-q", "1", "-t", "$things/register", "-m", json.dumps({"tags": {"KEY": "k"}})]
subprocess.run(["mosquitto_pub", *login, *registration], check=True)
asyncio.run(claim())
print("ok the lamp is claimed")
