// A device of a stranger, spoken by xmpp.js, and a cable that can be cut: what the checks of this directory are made of.

import assert from "node:assert/strict";
import { webcrypto } from "node:crypto";
import net from "node:net";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";

globalThis.crypto ??= webcrypto; // xmpp.js wants it, and Node.js 18 lacks it

export const PATIENCE = 20_000; // milliseconds for anything that has to happen

const { values: options } = parseArgs({
  options: {
    host: { type: "string" },
    c2s: { type: "string" },
    "c2s-tls": { type: "string" },
    ca: { type: "string" },
    modules: { type: "string" },
    only: { type: "string", default: "" },
  },
});
const { client, xml } = await import(pathToFileURL(path.join(options.modules, "@xmpp/client/index.js")));
export { xml };

export const NS_ROSTER = "jabber:iq:roster";
export const bare = (address) => address?.split("/")[0];

/** A device that keeps what came until somebody has looked at it. */
export class Device {
  constructor(name, { port = options.c2s, resource = "test" } = {}) {
    this.came = [];
    this.waiting = [];
    this.asked = 0;
    this.xmpp = client({
      service: `xmpp://${options.host}:${port}`,
      domain: "localhost",
      username: name,
      password: "wherefore",
      resource,
    });
    this.xmpp.on("error", () => {});
    this.xmpp.on("stanza", (stanza) => this.take(stanza));
    for (const event of ["disconnect", "online"]) this.xmpp.on(event, () => this.take({ event }));
    this.xmpp.streamManagement.on("resumed", () => this.take({ event: "resumed" }));
    this.xmpp.timeout = PATIENCE;
    this.xmpp.reconnect.delay = 50;
  }

  take(what) {
    this.came.push(what);
    this.waiting.forEach((look) => look());
  }

  /** The first that fits of what came and was not looked at, once it has come. */
  sees(what, fits) {
    return new Promise((resolve, reject) => {
      const late = setTimeout(() => {
        reject(new Error(`${what} did not come; what came: ${this.came.map(String).join("\n")}`));
      }, PATIENCE);
      const look = () => {
        const place = this.came.findIndex(fits);
        if (place < 0) return;
        clearTimeout(late);
        this.waiting = this.waiting.filter((other) => other !== look);
        resolve(this.came.splice(place, 1)[0]);
      };
      this.waiting.push(look);
      look();
    });
  }

  happens(event) {
    return this.sees(event, (what) => what.event === event);
  }

  seesPresence(from, type) {
    const fits = (stanza) => stanza.name === "presence" && bare(stanza.attrs.from) === from && stanza.attrs.type === type;
    return this.sees(`presence ${type} of ${from}`, fits);
  }

  seesMessage(text) {
    return this.sees(`message ${text}`, (stanza) => stanza.name === "message" && stanza.getChildText?.("body") === text && stanza.attrs.type !== "error");
  }

  seesError(from) {
    return this.sees(`error of ${from}`, (stanza) => stanza.attrs?.type === "error" && bare(stanza.attrs.from) === from && stanza.name === "message");
  }

  seesPush(jid, subscription) {
    const item = (stanza) => stanza.getChild?.("query", NS_ROSTER)?.getChild("item")?.attrs;
    return this.sees(`push of ${jid}`, (stanza) => stanza.attrs?.type === "set" && item(stanza)?.jid === jid && item(stanza)?.subscription === subscription);
  }

  async here() {
    await this.xmpp.start();
    await this.roster();
    await this.send(xml("presence"));
    return this;
  }

  /** The address it was given: the server makes a part of the resource (XEP-0386). */
  get address() {
    return this.xmpp.jid.toString();
  }

  async leave() {
    await this.xmpp.stop();
  }

  send(element) {
    return this.xmpp.send(element);
  }

  presence(to, type) {
    return this.send(xml("presence", { to, type }));
  }

  say(to, text, ...more) {
    return this.send(xml("message", { to, type: "chat", id: text }, xml("body", {}, text), ...more));
  }

  get(element, to) {
    return this.xmpp.iqCaller.get(element, to, PATIENCE);
  }

  set(element) {
    return this.xmpp.iqCaller.set(element, undefined, PATIENCE);
  }

  /** The condition with which what was asked is refused. Sent by hand: an error that comes before `send` has ended, xmpp.js's caller leaves unhandled. */
  async refusal(element, to) {
    const id = `refused-${this.asked++}`;
    await this.send(xml("iq", { type: "get", to, id }, element));
    const answer = await this.sees(`answer ${id}`, (stanza) => stanza.name === "iq" && stanza.attrs.id === id);
    assert.equal(answer.attrs.type, "error");
    return answer.getChild("error").getChildElements()[0].name;
  }

  async roster() {
    const items = (await this.get(xml("query", NS_ROSTER))).getChildren("item");
    return new Map(items.map((item) => [item.attrs.jid, item]));
  }

  /** Everything said before has been dealt with. */
  settled() {
    return this.get(xml("ping", "urn:xmpp:ping"), "localhost");
  }
}

/** Stands between client and broker, and can cut the cable: both ends see a reset, nothing is said goodbye to. */
export class Proxy {
  constructor() {
    this.cables = [];
  }

  open() {
    this.server = net.createServer((near) => {
      const far = net.connect(Number(options.c2s), options.host);
      for (const [one, other] of [[near, far], [far, near]]) {
        one.on("error", () => {}).on("close", () => other.destroy());
        one.pipe(other);
      }
      this.cables.push(near, far);
    });
    return new Promise((resolve) => {
      this.server.listen(0, options.host, () => resolve(this.server.address().port));
    });
  }

  cut() {
    this.cables.splice(0).forEach((cable) => cable.resetAndDestroy());
  }

  close() {
    this.cut();
    this.server.close();
  }
}

/** Makes the checks in their order; prints a line for each that holds, and ends at the first that does not. */
export async function run(checks) {
  for (const [name, check] of Object.entries(checks)) {
    if (!name.includes(options.only)) continue;
    await check();
    console.log("ok", name);
  }
  process.exit(0);
}
