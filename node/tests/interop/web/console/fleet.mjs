// A few real devices for the console to show: MQTT clients, one of them with markup in every name, a thing and a room.

import { once } from "node:events";
import { connect } from "node:tls";

import { api, PATIENCE_MS, require, setting } from "./browser.mjs";

export const MARKUP = "<script>alert(1)</script><img src=x onerror=alert(2)>";

export const POLICY = `[[rule]]
who = ["*"]
allow = ["publish", "subscribe"]
topics = ["#"]

[[rule]]
who = ["pump"]
deny = ["publish", "subscribe"]
topics = ["secret/#"]

[[topics]]
filter = "plant/#"
keep = 10
`;

/** A connected MQTT client that does not come back by itself. */
export function mqtt(username, clientId, options = {}) {
  const login = { username, password: setting.password, clientId, protocolVersion: 5, reconnectPeriod: 0 };
  return require("mqtt").connectAsync(`mqtt://${setting.host}:${setting.ports.mqtt}`, { ...login, ...options }, false);
}

/** An XMPP client with a session. `say` writes, and waits until a text has come, at any time. */
export async function xmpp(name) {
  const socket = connect({ host: setting.host, port: setting.ports.xmpp, servername: "localhost" }).setEncoding("utf8");
  let heard = "";
  socket.on("data", (text) => (heard += text)).on("error", () => {});
  async function say(text, awaited) {
    socket.write(text);
    while (!heard.includes(awaited)) await once(socket, "data", { signal: AbortSignal.timeout(PATIENCE_MS) });
  }
  const header =
    "<stream:stream to='localhost' version='1.0' xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'>";
  await say(header, "PLAIN");
  await say(
    `<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>${btoa(`\0${name}\0${setting.password}`)}</auth>`,
    "<success",
  );
  await say(header, "xmpp-bind");
  await say("<iq type='set' id='bind'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>", "</jid>");
  return { say, socket };
}

export async function populate() {
  await api("PUT", "/domains/localhost/policy", POLICY);
  await api("POST", "/accounts", {
    jid: "pump",
    password: setting.password,
    roles: ["machine"],
    attributes: { note: MARKUP },
  });
  await api("POST", "/accounts", { jid: "<script>", password: setting.password });

  const pump = await mqtt("pump", "pump-7", { will: { topic: "plant/7/gone", payload: "yes" } });
  await pump.subscribeAsync("plant/7/command", { qos: 1 });
  for (const bar of [2.5, 3, 2.75])
    await pump.publishAsync("plant/7/state", JSON.stringify({ bar, rpm: 900 }), { qos: 1, retain: true });
  await pump.publishAsync("secret/plans", "", { qos: 1 }).catch(() => {});

  const villain = await mqtt("<script>", MARKUP);
  await villain.subscribeAsync("<script>");
  await villain.publishAsync("<script>", MARKUP, { qos: 1, retain: true });

  const juliet = await xmpp("juliet");
  await juliet.say(
    "<presence/><presence to='hall@conference.localhost/&lt;script>'><x xmlns='http://jabber.org/protocol/muc'/></presence>",
    "moderator",
  );
  const tags = `<str name='KEY' value='k'/><str name='MODEL' value='${MARKUP.replaceAll("<", "&lt;")}'/><num name='LAT' value='44.5'/><num name='LON' value='11.25'/>`;
  await juliet.say(
    `<iq type='set' id='registered' to='things.localhost'><register xmlns='urn:xmpp:iot:discovery'>${tags}</register></iq>`,
    "registered",
  );
  return { pump, juliet };
}
