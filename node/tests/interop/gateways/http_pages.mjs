// http_pages.mjs MODULES HOST PORT sandbox|host LINK TOKEN: opens a device's page in Chromium, then uses the API from an application's page.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { createServer } from "node:http";
import { createRequire } from "node:module";

const [modules, host, port, mode, link, token] = process.argv.slice(2);
const api = `http://localhost:${port}`;
const appPort = Number(port) + 1;
const app = createServer((_, response) => response.end("<!doctype html>")).listen(appPort, host);
const browser = await createRequire(`${modules}/`)("playwright-core").chromium.launch({
  executablePath: execSync("command -v chromium").toString().trim(),
  // No name resolves to anything but the test's address.
  args: ["--no-proxy-server", `--host-resolver-rules=MAP *localhost ${host}, MAP * ~NOTFOUND`],
});
const page = await browser.newPage();
page.setDefaultTimeout(120_000);

/** What a script of the page reads at a URL. */
function read(...request) {
  return page.evaluate((request) => fetch(...request).then((answer) => answer.text(), () => "blocked"), request);
}

/** Runs in the page: publishes a value, and receives it as an event. */
function roundTrip([api, token]) {
  return new Promise((resolve, reject) => {
    const events = new EventSource(`${api}/v1/events?topic=t&access_token=${token}`);
    const request = { method: "PUT", body: "two\nlines", headers: { authorization: `Bearer ${token}` } };
    events.addEventListener("ready", () => fetch(`${api}/v1/topics/t`, request).catch(reject));
    events.addEventListener("value", (event) => resolve(JSON.parse(event.data).text));
    events.onerror = reject;
  });
}

try {
  const url = new URL(link, api);
  await page.goto(url.href);
  const origin = mode === "host" ? url.origin : "null";
  assert.deepEqual(await page.evaluate(() => [document.title, window.loaded, window.origin]), ["Wärme", true, origin]);
  assert.equal(await read("echo?a=1", { method: "PUT", body: "on" }), `PUT on ${mode === "host" ? "own=1" : "None"}`);
  assert.equal(await read(`${api}/openapi.json`), "blocked");
  if (mode === "host") {
    assert.equal(await read("/app.js"), "window.loaded = true");
    assert.equal(await page.evaluate(() => document.cookie), "own=1");
    assert.deepEqual((await page.context().cookies()).map((cookie) => cookie.domain), [url.hostname, url.hostname]);
    url.hostname = `${"0".repeat(32)}.pages.localhost`;
    assert.equal((await page.goto(url.href)).status(), 403);
  }
  await page.goto(`http://app.localhost:${appPort}/`);
  assert.equal(await page.evaluate(roundTrip, [api, token]), "two\nlines");
} finally {
  await browser.close();
  app.close();
}
