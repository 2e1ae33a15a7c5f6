"""An app server for push notifications (XEP-0357), as a component (XEP-0114).

    python app_server.py push.localhost COMPONENT_SECRET 127.0.0.1 5347 lamp-17=wherefore

prints a line for each notification. A real one would send it on to the push network of a phone's vendor, or as an SMS.
"""

import argparse
import asyncio
import hmac

from slixmpp import ComponentXMPP
from slixmpp.exceptions import XMPPError
from slixmpp.xmlstream.handler import Callback
from slixmpp.xmlstream.matcher import StanzaPath

NAMESPACES = {"pubsub": "http://jabber.org/protocol/pubsub", "push": "urn:xmpp:push:0", "form": "jabber:x:data"}


class AppServer(ComponentXMPP):
    """Calls wake(node, summary) for each notification that has the secret of its node."""

    def __init__(self, domain, component_secret, secrets, wake):
        super().__init__(domain, component_secret)
        self.secrets, self.wake = secrets, wake
        self.register_plugin("xep_0060")
        self.plugin["xep_0030"].add_identity(category="pubsub", itype="push")
        self.plugin["xep_0030"].add_feature(NAMESPACES["push"])
        self.register_handler(Callback("notification", StanzaPath("iq@type=set/pubsub/publish"), self.on_notification))

    def on_notification(self, iq):
        node = iq["pubsub"]["publish"]["node"]
        # Either error makes the broker remove the registration.
        if node not in self.secrets:
            raise XMPPError("item-not-found")
        secret = form_in(iq, "pubsub:publish-options").get("secret", "")
        if not hmac.compare_digest(secret.encode(), self.secrets[node].encode()):
            raise XMPPError("forbidden", etype="auth")
        self.wake(node, form_in(iq, "push:notification"))
        iq.reply().send()


def form_in(iq, parent):
    """The values of the form in an element, by field."""
    fields = iq.xml.findall(f".//{parent}/form:x/form:field[@var!='FORM_TYPE']", NAMESPACES)
    return {field.get("var"): field.findtext("form:value", "", NAMESPACES) for field in fields}


async def main():
    parser = argparse.ArgumentParser(description="An app server that prints push notifications.")
    parser.add_argument("domain")
    parser.add_argument("component_secret")
    parser.add_argument("host")
    parser.add_argument("port", type=int)
    parser.add_argument("nodes", nargs="+", metavar="NODE=SECRET")
    options = parser.parse_args()
    secrets = dict(node.partition("=")[::2] for node in options.nodes)
    server = AppServer(options.domain, options.component_secret, secrets, print)
    server.connect(options.host, options.port)
    await server.disconnected


if __name__ == "__main__":
    asyncio.run(main())
