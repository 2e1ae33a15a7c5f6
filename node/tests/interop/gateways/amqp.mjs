// rhea against the AMQP 1.0 gateway. amqp.py starts the broker and runs this.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { on, once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const rhea = createRequire(import.meta.url)("rhea");
const [host, certificate, heronry, ...flags] = process.argv.slice(2);
const { data_section: data, sequence_section: sequence } = rhea.message;

const connect = (username, options) =>
  rhea
    .create_container()
    .connect({ host, port: 5672, username, password: "wherefore", reconnect: false, ...options })
    .on("disconnected", () => {});

/** Opens a link, and returns a function that gives its next message. */
async function receiver(connection, options) {
  const link = connection.open_receiver(options);
  const messages = on(link, "message");
  await once(link, "receiver_open");
  return Object.assign(async () => (await messages.next()).value[0].message, { link });
}

/** Opens a link, and returns a function that sends a message and gives its outcome. */
async function sender(connection, options) {
  const link = connection.open_sender(options);
  link.on("accepted", ({ delivery }) => delivery.done("accepted"));
  link.on("rejected", ({ delivery }) => delivery.done(delivery.remote_state.error.condition));
  await once(link, "sendable");
  return (message) => new Promise((done) => (link.send(message).done = done));
}

const failure = async (link) => (await once(link, "receiver_error"))[0].receiver.error.condition;
const http = (method, topic, body) =>
  fetch(`http://${host}:8080/v1/topics/${topic}`, { method, body, headers: { authorization: `Basic ${btoa("romeo:wherefore")}` } });

const juliet = connect("juliet@localhost");
const romeo = connect("romeo", { port: 5671, transport: "tls", ca: readFileSync(certificate), servername: "localhost" });
const next = await receiver(romeo, "plant/7/temp");
const publish = await sender(juliet, "plant/7/temp");
const relay = await sender(juliet, { target: {} });

const checks = {
  async bodies_are_the_same_over_http() {
    assert.equal(await publish({ body: 21.5, application_properties: { unit: "°C", floor: 3 } }), "accepted");
    const { body, to, application_properties } = await next();
    assert.deepEqual([body, to, application_properties], ["21.5", "plant/7/temp", { unit: "°C", floor: "3" }]);
    assert.equal(await (await http("GET", "plant/7/temp")).text(), "21.5");
    await http("PUT", "plant/7/temp", "warm");
    assert.equal((await next()).body, "warm");
    await publish({ body: { t: [1, true, null] } });
    assert.deepEqual(JSON.parse((await next()).body.content), { t: [1, true, null] });
    const image = Buffer.alloc(80_000, 0xff);
    await publish({ body: data(image), content_type: "image/png" });
    const message = await next();
    assert.deepEqual([message.content_type, message.body.content], ["image/png", image]);
  },

  async binary_properties_and_empty_arrays_are_taken() {
    const body = rhea.types.wrap_list([rhea.types.wrap_array([], 0xa3), 1]);
    assert.equal(await publish({ body, application_properties: { key: Buffer.from([0, 255]) } }), "accepted");
    const message = await next();
    assert.deepEqual([`${message.body.content}`, message.application_properties], ["[[],1]", { key: "AP8=" }]);
  },

  async a_message_may_span_frames() {
    const small = connect("juliet", { max_frame_size: 512 });
    const [send, receive] = [await sender(small, "long"), await receiver(small, "long")];
    small.remote.open.max_frame_size = 512;
    assert.equal(await send({ body: "x".repeat(5000) }), "accepted");
    assert.equal((await receive()).body, "x".repeat(5000));
    small.close();
  },

  async order_holds_beyond_the_first_credit() {
    const numbers = Array.from({ length: 250 }, (_, n) => `${n}`);
    const outcomes = Promise.all(numbers.map((body) => publish({ body })));
    for (const number of numbers) assert.equal((await next()).body, number);
    assert.deepEqual(new Set(await outcomes), new Set(["accepted"]));
  },

  async presettled_messages_survive_a_close() {
    const hasty = connect("juliet");
    const link = hasty.open_sender({ target: "plant/7/temp", snd_settle_mode: 1 });
    await once(link, "sendable");
    for (const body of "abc") link.send({ body });
    hasty.close();
    for (const body of "abc") assert.equal((await next()).body, body);
  },

  async messages_reach_a_jid_and_come_back() {
    assert.equal(await relay({ to: "xmpp:romeo@localhost", body: "there?" }), "accepted");
    const [hers, his] = [await receiver(juliet, "$inbox"), await receiver(romeo, "$inbox")];
    const { body, reply_to } = await his();
    await (await sender(romeo, reply_to))({ body: `${body} yes` });
    assert.equal((await hers()).body, "there? yes");
  },

  async a_wildcard_gets_topics_that_are_made_later() {
    const matched = await receiver(juliet, "later/+/temp");
    await http("PUT", "later/1/temp", "21");
    const { to, body } = await matched();
    assert.deepEqual([to, body], ["later/1/temp", "21"]);
    matched.link.close();
  },

  async refusals_leave_the_connection_open() {
    assert.equal(await relay({ body: "1" }), "amqp:invalid-field");
    assert.equal(await relay({ to: "plant/#", body: "1" }), "amqp:invalid-field");
    assert.equal(await publish({ body: sequence([1]) }), "amqp:not-implemented");
    assert.equal(await publish({ body: "x".repeat(1_050_000) }), "amqp:link:message-size-exceeded");
    assert.equal(await failure(juliet.open_receiver("plant/#/temp")), "amqp:invalid-field");
    const [ended] = await Promise.all([failure(next.link), http("DELETE", "plant/7/temp")]);
    assert.equal(ended, "amqp:link:detach-forced");
    assert.equal(await publish({ body: "1" }), "accepted");
  },

  async a_changed_password_ends_the_connection() {
    const closed = once(romeo, "connection_error");
    romeo.on("receiver_error", () => {});
    execFileSync(heronry, ["user", "passwd", "romeo@localhost", "--password", "another one", ...flags]);
    assert.equal((await closed)[0].error.condition, "amqp:connection:forced");
    assert.equal((await once(connect("romeo"), "connection_error"))[0].error.condition, "amqp:unauthorized-access");
  },
};

for (const [name, check] of Object.entries(checks)) {
  console.log(name);
  await check();
}
process.exit(0);
