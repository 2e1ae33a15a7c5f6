// rhea as the receiver of queues of the stream `readings`. queues.py starts the broker and runs this.

import assert from "node:assert/strict";
import { on, once } from "node:events";
import { createRequire } from "node:module";

const rhea = createRequire(import.meta.url)("rhea");
const host = process.argv[2];

const connect = (username = "romeo") =>
  rhea
    .create_container()
    .connect({ host, port: 5672, username, password: "wherefore", reconnect: false })
    .on("disconnected", () => {});

/** Opens a link without credit. `next` gives its next message and delivery, `drain` the bodies that a drain brings. */
async function member(connection, consumer, options) {
  const link = connection.open_receiver({ source: `$queue/readings/${consumer}`, credit_window: 0, autoaccept: false, ...options });
  const messages = on(link, "message");
  await once(link, "receiver_open");
  const next = async () => (await messages.next()).value[0];
  const take = async (count) => {
    link.add_credit(count);
    const taken = [];
    while (taken.length < count) taken.push(await next());
    return taken;
  };
  const drain = async (credit) => {
    const brought = [];
    const note = ({ message }) => brought.push(message.body);
    link.on("message", note).add_credit(credit);
    link.drain_credit();
    await once(link, "receiver_drained");
    link.off("message", note).drain = false;
    for (let left = brought.length; left > 0; left--) await next();
    return brought;
  };
  const close = async () => {
    await new Promise(setImmediate);
    link.close();
    await once(link, "receiver_close");
  };
  return { link, next, take, drain, close };
}

const bodies = (taken) => taken.map(({ message }) => message.body);
const romeo = connect();
const sender = connect("juliet").open_sender("plant/7");
await once(sender, "sendable");
const publish = async (message) => {
  sender.send(message);
  await once(sender, "accepted");
};
const began = Date.now();
for (const body of ["1", "2", "3"]) await publish({ body, application_properties: { unit: "°C" } });

const checks = {
  async credit_is_the_window() {
    const [one, other] = [await member(romeo, "window"), await member(romeo, "window")];
    const [{ message }] = await one.take(1);
    assert.deepEqual([message.body, message.to, message.application_properties], ["1", "plant/7", { unit: "°C" }]);
    assert.match(message.message_id, /^\d{16}-\d{4}$/);
    assert.match(String(message.user_id), /^juliet@localhost\//);
    assert.ok(+message.creation_time >= began - 1000 && +message.creation_time <= Date.now() + 1000);
    assert.deepEqual(bodies(await other.take(2)), ["2", "3"]);
  },

  async outcomes_reach_the_queue() {
    const letters = romeo.open_receiver("dead-letters/readings/outcomes");
    await once(letters, "receiver_open");
    const first = await member(romeo, "outcomes");
    const [one, two, three] = await first.take(3);
    const letter = once(letters, "message");
    // rhea gives neighbours that are settled in one turn the outcome of the first.
    for (const settle of [
      () => one.delivery.accept(),
      () => two.delivery.reject({ condition: "amqp:invalid-field", description: "no such meter" }),
      () => three.delivery.modified({ delivery_failed: true }),
    ]) {
      settle();
      await new Promise(setImmediate);
    }
    const [{ message }] = await letter;
    assert.equal(message.body, "2");
    assert.match(JSON.stringify(message.application_properties), /no such meter/);
    const [again] = await first.take(1);
    assert.deepEqual([again.message.message_id, again.message.delivery_count], [three.message.message_id, 1]);
    again.delivery.release();
    await first.take(1);
    await first.close();
    const second = await member(romeo, "outcomes");
    assert.deepEqual(bodies(await second.take(1)), ["3"]);
    assert.deepEqual(await second.drain(5), []);
  },

  async a_lost_connection_releases_what_is_unsettled() {
    const lost = connect();
    await (await member(lost, "lost")).take(3);
    lost.socket.destroy();
    const taken = await (await member(romeo, "lost")).take(3);
    assert.deepEqual(bodies(taken), ["1", "2", "3"]);
  },

  async settled_transfers_are_acknowledged() {
    const first = await member(romeo, "settled", { snd_settle_mode: 1 });
    assert.ok((await first.take(2)).every(({ delivery }) => delivery.remote_settled));
    await first.close();
    assert.deepEqual(await (await member(romeo, "settled")).drain(5), ["3"]);
  },

  async a_drain_brings_what_there_is_and_ends_a_wait() {
    const { link, next, take, drain } = await member(romeo, "drain");
    assert.deepEqual(await drain(2), ["1", "2"]);
    assert.deepEqual(await drain(5), ["3"]);
    link.add_credit(1);
    await publish({ body: "4" });
    assert.equal((await next()).message.body, "4");
    link.add_credit(1);
    await once(romeo.open_sender("other"), "sendable");
    assert.deepEqual(await drain(0), []);
    const large = Buffer.alloc(1 << 20, 0xfe);
    await publish({ body: rhea.message.data_section(large) });
    assert.ok((await take(1))[0].message.body.content.equals(large));
  },

  async without_a_stream_or_a_consumer_the_address_is_a_topic() {
    for (const address of ["$queue/missing/a", "$queue/readings"]) {
      const receiver = romeo.open_receiver(address);
      await once(receiver, "receiver_open");
      const [arrived, link] = [once(receiver, "message"), romeo.open_sender(address)];
      await once(link, "sendable");
      link.send({ body: address });
      assert.equal((await arrived)[0].message.body, address);
    }
  },

  async for_a_sender_the_address_is_a_topic() {
    const link = romeo.open_sender("$queue/jobs/sent");
    await once(link, "sendable");
    link.send({ body: "job" });
    await once(link, "accepted");
  },

  async a_refusal_says_why() {
    const [{ receiver }] = await once(connect("juliet").open_receiver("$queue/readings/window"), "receiver_error");
    assert.equal(receiver.error.condition, "amqp:unauthorized-access");
  },
};

for (const [name, check] of Object.entries(checks)) {
  console.log(name);
  await check();
}
process.exit(0);
