// models.mjs FOLDER: prints a line of JSON for each model that the Zigbee2MQTT in FOLDER knows, with the discovery
// messages that its own code makes and what the model exposes. No adapter and no broker take part.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";

const require = createRequire(`${process.argv[2]}/`);
const data = (process.env.ZIGBEE2MQTT_DATA = mkdtempSync(`${tmpdir()}/zigbee2mqtt-`));
process.on("exit", () => rmSync(data, { recursive: true }));
const homeassistant = { enabled: true, experimental_event_entities: true, legacy_action_sensor: true };
writeFileSync(`${data}/configuration.yaml`, JSON.stringify({ homeassistant, availability: { enabled: true } }));

require("zigbee2mqtt/dist/util/logger").default.log = () => {};
const { HomeAssistant } = require("zigbee2mqtt/dist/extension/homeassistant");
const Device = require("zigbee2mqtt/dist/model/device").default;
const { prepareDefinition } = require("zigbee-herdsman-converters");
const devices = require.resolve("zigbee-herdsman-converters").replace("index.js", "devices/index.js");

for (const [number, definition] of require(devices).default.entries()) {
  const discovery = {};
  // Nothing can be published to a topic with a wildcard, which the names of a few entities have.
  const publish = (topic, text) => /[+#]/.test(topic) || (discovery[topic] = JSON.parse(text));
  const extension = new HomeAssistant({}, { publish });
  const ieeeAddr = `0x${number.toString(16).padStart(16, "0")}`;
  const device = new Device({ ieeeAddr, isDummyDevice: true, endpoints: [], interviewState: "SUCCESSFUL" });
  device.definition = prepareDefinition(definition);
  device.endpoint = () => undefined;
  await extension.discover(device);
  console.log(JSON.stringify({ model: definition.model, node: ieeeAddr, discovery, exposes: device.exposes() }));
}
