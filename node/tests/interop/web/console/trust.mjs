// Two parties from their applications to the end of their contract. Their keys stay in the browser.

import assert from "node:assert/strict";
import { createHash, generateKeyPairSync } from "node:crypto";
import { readFile } from "node:fs/promises";

import { api, run, setting, User } from "./browser.mjs";
import { MARKUP } from "./fleet.mjs";

const user = await User.with(setting.token);
const { page } = user;

const KEYS = {
  juliet: generateKeyPairSync("ed25519").privateKey,
  romeo: generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey,
};
const pem = (key, type = "pkcs8") => key.export({ type, format: "pem" });

/** All bodies that the page has sent, with what their signatures cover. */
const sent = [];
page.on("request", (request) => {
  const body = request.postData() ?? "";
  sent.push(body, ...body.split(/[."]/).map((part) => Buffer.from(part, "base64url").toString()));
});

async function submits(text, verb) {
  const file = { name: "party.key", mimeType: "text/plain", buffer: Buffer.from(text) };
  await page.getByLabel("Private key").setInputFiles(file);
  await user.press(verb);
}

let id;

await run({
  async accounts_apply_with_their_keys_and_are_approved() {
    for (const [account, key] of Object.entries(KEYS)) {
      await user.open("trust", { view: "identities" });
      await user.press("Apply for an identity");
      await user.fill({ Account: account, Properties: `name=${MARKUP}` });
      await submits(pem(key), "Apply");
      await user.does("Approve", {}, "Approve");
      await user.button("Make obsolete").waitFor();
    }
    await user.inspects("identity", MARKUP);
    await user.follow("‹ Identities");
    await user.inspects("identities", "juliet@localhost", MARKUP);
  },

  async a_contract_is_proposed_from_a_template_and_read() {
    await api("POST", "/things", { address: "bike", owner: "juliet", password: setting.password });
    const grants = [{ by: "owner", to: "user", action: "read", things: ["bike"], fields: ["lat", MARKUP] }];
    const terms = { title: MARKUP, text: `${MARKUP}\n"Å" 🚲`, grants, days: 30, price: { currency: "EUR", once: "5" } };
    // Names that JavaScript, UTF-8 and UTF-16 each put in another order.
    const parameters = { map: { 9: 1, 10: [true], "🚲": "", ｚ: "" } };
    await api("POST", "/trust/templates", { name: "positions", parameters, terms });
    await user.open("trust", { view: "templates" });
    await user.inspects("templates", MARKUP);
    const proposal = { template: "positions", parties: { owner: "juliet", user: "romeo" } };
    await user.does("Propose positions", { "Proposal in JSON": JSON.stringify(proposal) }, "Propose");
    [{ id }] = (await api("GET", "/trust/contracts")).items;
    const { digest } = await api("GET", `/trust/contracts/${id}`);
    await user.inspects("proposal", '"Å" 🚲', "bike@localhost", "EUR 5.00 once", digest);
  },

  async only_the_right_key_signs_and_only_the_terms_that_are_shown() {
    await user.press("Sign as owner");
    for (const [text, refusal] of [
      ["a letter", "no private key in PEM"],
      [pem(KEYS.romeo, "sec1"), "not in PKCS #8"],
      [pem(generateKeyPairSync("ed448").privateKey), "neither Ed25519 nor P-256"],
      [pem(KEYS.romeo), "No approved identity of juliet@localhost has this key"],
    ]) {
      await submits(text, "Sign");
      await user.sees(refusal);
    }

    // The page gets another price, beside the digest of the real terms.
    const contract = await api("GET", `/trust/contracts/${id}`);
    contract.terms.price.once = "1.00";
    await page.route(/trust\/contracts\/[^/]+$/, (route) => route.fulfill({ json: contract }));
    await user.open("trust", { contract: id });
    await user.sees("EUR 1.00 once");
    await user.press("Sign as owner");
    await submits(pem(KEYS.juliet), "Sign");
    await user.sees("of other terms");
    await page.unrouteAll();

    await user.open("trust", { contract: id });
    await page.evaluate(() => Object.defineProperty(globalThis, "isSecureContext", { value: false }));
    await user.press("Sign as owner");
    await user.sees("only in pages from HTTPS");
    await page.reload();
    await user.press("Sign as owner");
    await submits(pem(KEYS.juliet).replaceAll("\n", "\r\n"), "Sign");
    await user.sees("juliet@localhost has signed");
    await user.press("Sign as user");
    await submits(pem(KEYS.romeo), "Sign");
    await user.sees("The contract is active");
    for (const key of Object.values(KEYS))
      for (const secret of [key.export({ format: "jwk" }).d, pem(key).split("\n")[1]])
        assert.ok(!sent.some((text) => text.includes(secret)));
  },

  async a_reader_gets_the_statement_and_an_operator_ends_the_contract() {
    const reader = await User.with((await api("POST", "/api-keys", { name: "auditor", role: "reader" })).secret);
    await reader.open("trust", { contract: id });
    await reader.inspects("contract", "5.00 EUR");
    assert.equal(await reader.button("End the contract").count(), 0);
    const [download] = await Promise.all([reader.page.waitForEvent("download"), reader.follow("CSV of all")]);
    const { statement } = await api("GET", `/trust/contracts/${id}/statement`);
    assert.equal(
      createHash("sha256")
        .update(await readFile(await download.path()))
        .digest("base64url"),
      statement.csv,
    );

    await user.does("End the contract", { "Reason (optional)": "Sold" }, "End the contract");
    await user.sees("Sold");
    await user.follow("‹ Contracts");
    await user.inspects("contracts", MARKUP, "romeo@localhost");
    assert.equal((await api("GET", `/trust/contracts/${id}`)).status, "ended");
    await user.open("trust", { view: "keys" });
    await user.does("Rotate", {}, "Rotate");
    await user.inspects("keys", (await api("GET", "/trust/keys")).keys[0].kid);
  },
});
