// Node-RED's `mqtt in` takes a queue. Arguments: the directory of the modules, one for its flows, and the filter.
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const [modules, userDir, topic] = process.argv.slice(2);
const RED = createRequire(`${modules}/`)("node-red");
const flows = [
  { id: "tab", type: "tab" },
  { id: "broker", type: "mqtt-broker", broker: process.env.MQTT_HOST, port: "1883", protocolVersion: "4", cleansession: true },
  { id: "in", z: "tab", type: "mqtt in", broker: "broker", topic, qos: "2", datatype: "auto-detect", wires: [["out"]] },
  { id: "out", z: "tab", type: "function", func: "global.get('take')(msg)", outputs: 0, wires: [] },
];
writeFileSync(`${userDir}/flows.json`, JSON.stringify(flows));
writeFileSync(`${userDir}/flows_cred.json`, JSON.stringify({ broker: { user: "juliet", password: "wherefore" } }));

function take({ topic, payload }) {
  console.log(topic, payload);
  if (payload === "last") process.exit(0);
}

setTimeout(() => process.exit(1), 120_000);
RED.init({
  userDir,
  flowFile: "flows.json",
  credentialSecret: false,
  httpAdminRoot: false,
  telemetry: { enabled: false },
  externalModules: { palette: { allowInstall: false } },
  logging: { console: { level: "error" } },
  functionGlobalContext: { take },
});
await RED.start();
