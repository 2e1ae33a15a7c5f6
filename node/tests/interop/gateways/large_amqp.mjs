// rhea for sizes.py: publishes the bytes of standard input, or, if there are none, prints those of the next message.

import { once } from "node:events";
import { createRequire } from "node:module";
import { buffer } from "node:stream/consumers";

const rhea = createRequire(import.meta.url)("rhea");
const [host, topic] = process.argv.slice(2);
const bytes = await buffer(process.stdin);
const connection = rhea.create_container().connect({ host, port: 5672, username: "romeo", password: "wherefore", reconnect: false });
if (bytes.length > 0) {
  const link = connection.open_sender(topic);
  await once(link, "sendable");
  link.send({ body: rhea.message.data_section(bytes) });
  await once(link, "accepted");
} else {
  const link = connection.open_receiver(topic);
  await once(link, "receiver_open");
  process.stdout.write("open\n");
  const [{ message }] = await once(link, "message");
  process.stdout.write(message.body.content ?? message.body);
}
connection.close();
