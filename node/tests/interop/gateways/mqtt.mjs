// MQTT.js over each transport: a burst with topic aliases in both directions, then a take-over.
//
// Arguments: the directory of modules, and the broker's certificate. The broker's address is in MQTT_HOST.

import assert from "node:assert/strict";
import { on, once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const [modules, certificate] = process.argv.slice(2);
const mqtt = createRequire(`${modules}/`)("mqtt");
const BURST = 200; // more than an edge reads ahead
const tls = { ca: readFileSync(certificate), servername: "localhost" };
const options = {
  username: "juliet",
  password: "wherefore",
  protocolVersion: 5,
  reconnectPeriod: 0,
  autoAssignTopicAlias: true,
  properties: { topicAliasMaximum: 4 },
  ALPNProtocols: ["mqtt"],
  wsOptions: tls,
  ...tls,
};

for (const [scheme, port, qos] of [["mqtt", 1883, 2], ["mqtts", 8883, 0], ["ws", 8083, 1], ["wss", 8084, 0]]) {
  const signal = AbortSignal.timeout(60_000);
  const connect = () => mqtt.connectAsync(`${scheme}://${process.env.MQTT_HOST}:${port}`, { ...options, clientId: scheme }, false);
  const client = await connect();
  await client.subscribeAsync(`${scheme}/#`, { qos });
  const messages = on(client, "message", { signal });
  const numbers = Array.from({ length: BURST }, (_, number) => String(number));
  const published = Promise.all(numbers.map((number) => client.publishAsync(`${scheme}/burst`, number, { qos })));
  for (const number of numbers) {
    const [topic, payload, packet] = (await messages.next()).value;
    assert.deepEqual([topic, String(payload), packet.properties.topicAlias], [`${scheme}/burst`, number, 1]);
  }
  await published;

  const [[ending], successor] = await Promise.all([once(client, "disconnect", { signal }), connect()]);
  assert.equal(ending.reasonCode, 0x8e);
  await successor.endAsync();
  client.end(true);
  console.log("ok", scheme);
}
