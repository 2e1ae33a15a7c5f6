// What browser.mjs runs in the page. `strophe`, `stanza` and `xmppJs` log in at a URL, send texts to their own session, log out, and return the
// texts that arrived.

import { createClient } from "stanza";
import { $msg, Strophe } from "strophe.js";

const jid = "juliet@localhost";
const password = "wherefore";

const once = (emitter, event) => new Promise((resolve) => emitter.once(event, resolve));

/** Resolves to the first `count` values that `listen` reports. */
function collect(count, listen) {
  const values = [];
  return new Promise((resolve) => listen((value) => values.push(value) < count || resolve(values)));
}

/** The URLs in host-meta. */
export async function discover(base) {
  const { links } = await (await fetch(`${base}/.well-known/host-meta.json`)).json();
  return links.map((link) => link.href);
}

export async function strophe(url, texts) {
  const connection = new Strophe.Connection(url);
  const waiting = new Map();
  const status = (wanted) => new Promise((resolve) => waiting.set(wanted, resolve));
  connection.connect(jid, password, (reached) => waiting.get(reached)?.());
  await status(Strophe.Status.CONNECTED);
  for (const text of texts) connection.send($msg({ to: connection.jid, type: "chat" }).c("body").t(text));
  const messages = await collect(texts.length, (add) => connection.addHandler(add, null, "message"));
  await Promise.all([status(Strophe.Status.DISCONNECTED), connection.disconnect()]);
  return messages.map((message) => message.querySelector("body").textContent);
}

const transports = (url) => (url.startsWith("ws") ? { websocket: url, bosh: false } : { websocket: false, bosh: url });

async function stanzaSession(url) {
  const client = createClient({ jid, password, transports: transports(url) });
  await Promise.all([once(client, "session:started"), client.connect()]);
  // Stream management is enabled after the session has started.
  if (!client.sm.id) await once(client, "sm");
  return client;
}

export async function stanza(url, texts) {
  const client = await stanzaSession(url);
  for (const body of texts) client.sendMessage({ to: client.jid, type: "chat", body });
  const messages = await collect(texts.length, (add) => client.on("chat", add));
  client.disconnect();
  await once(client, "stream:end");
  return messages.map((message) => message.body);
}

export async function xmppJs(service, texts) {
  const { client, xml } = globalThis.XMPP;
  const xmpp = client({ service, domain: "localhost", username: "juliet", password });
  const to = await xmpp.start();
  const arriving = collect(texts.length, (add) => xmpp.on("stanza", (stanza) => stanza.is("message") && add(stanza)));
  for (const text of texts) await xmpp.send(xml("message", { to, type: "chat" }, xml("body", {}, text)));
  const messages = await arriving;
  await xmpp.stop();
  return messages.map((message) => message.getChildText("body"));
}

/** Drops a WebSocket, resumes over BOSH, and returns the text of a message to the former address. */
export async function resumeOverBosh(websocket, bosh) {
  const client = await stanzaSession(websocket);
  const to = client.jid;
  await Promise.all([once(client, "disconnected"), client.transport.disconnect(false)]);
  client.updateConfig({ transports: transports(bosh) });
  await Promise.all([once(client, "stream:management:resumed"), client.connect()]);
  client.sendMessage({ to, type: "chat", body: "resumed" });
  return (await once(client, "chat")).body;
}

/** Uploads a page and fetches it, both across origins. */
export async function upload(websocket, html) {
  const client = await stanzaSession(websocket);
  const body = new Blob([html], { type: "text/html" });
  const slot = await client.getUploadSlot("upload.localhost", { name: "a.html", size: body.size, mediaType: body.type });
  await fetch(slot.upload.url, { method: "PUT", body });
  return { url: slot.download, content: await (await fetch(slot.download)).text() };
}

/** Whether this page may use each of the endpoints. */
export async function reaches(websocket, bosh) {
  const socket = new WebSocket(websocket, "xmpp");
  const opened = new Promise((onopen, onerror) => Object.assign(socket, { onopen, onerror }));
  const outcomes = await Promise.allSettled([opened, fetch(bosh, { method: "POST" })]);
  return outcomes.map(({ status }) => status === "fulfilled");
}
