// browser.mjs MODULES HOST PAGE_PORT HTTP_PORT HTTPS_PORT: serves page.mjs, and runs its checks in Chromium against a broker that allows the origin
// app.localhost. Prints a line for each check that holds.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const [modules, host, pagePort, http, https] = process.argv.slice(2);
const require = createRequire(`${modules}/`);
const PATIENCE_MS = 60_000;

const { outputFiles } = await require("esbuild").build({
  entryPoints: [fileURLToPath(new URL("page.mjs", import.meta.url))],
  nodePaths: [modules],
  bundle: true,
  globalName: "checks",
  write: false,
});
const server = createServer((_, response) => response.end("<!doctype html>")).listen(pagePort, host);
const browser = await require("playwright-core").chromium.launch({
  executablePath: execSync("command -v chromium").toString().trim(),
  // No name resolves to anything but the test's address.
  args: ["--no-proxy-server", `--host-resolver-rules=MAP *localhost ${host}, MAP * ~NOTFOUND`],
});
const page = await browser.newPage({ ignoreHTTPSErrors: true });
page.on("pageerror", console.error);

async function visit(name) {
  await page.goto(`http://${name}.localhost:${pagePort}/`);
  await page.addScriptTag({ content: outputFiles[0].text });
  await page.addScriptTag({ path: `${modules}/@xmpp/client/dist/xmpp.js` });
}

/** Calls a function of page.mjs. */
async function call(...request) {
  const late = setTimeout(() => page.close(), PATIENCE_MS);
  return page.evaluate(([name, ...rest]) => globalThis.checks[name](...rest), request).finally(() => clearTimeout(late));
}

try {
  await visit("app");
  const texts = Array.from({ length: 20 }, (_, number) => `${number} <é&😀>`);
  for (const base of [`http://localhost:${http}`, `https://localhost:${https}`]) {
    const [websocket, bosh] = await call("discover", base);
    // xmpp.js has no BOSH.
    const ways = { strophe: [websocket, bosh], stanza: [websocket, bosh], xmppJs: [websocket] };
    for (const [library, urls] of Object.entries(ways)) {
      for (const url of urls) {
        assert.deepEqual(await call(library, url, texts), texts);
        console.log("ok", library, url);
      }
    }
  }

  const websocket = `wss://localhost:${https}/ws`;
  const bosh = `https://localhost:${https}/bosh`;
  assert.equal(await call("resumeOverBosh", websocket, bosh), "resumed");
  console.log("ok stanza resumes a WebSocket session over BOSH");

  const html = "<script>document.title = 'ran'</script>";
  const file = await call("upload", websocket, html);
  assert.equal(file.content, html);
  await assert.rejects(page.goto(file.url), /Download is starting|ERR_ABORTED/);
  console.log("ok an uploaded page is saved and not run");

  assert.deepEqual(await call("reaches", websocket, bosh), [true, true]);
  await visit("other");
  assert.deepEqual(await call("reaches", websocket, bosh), [false, false]);
  console.log("ok another origin is refused");
} finally {
  await browser.close();
  server.close();
}
