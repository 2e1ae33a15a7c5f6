// The dialog of an action for which a party's key signs.

import { signerOf } from "../lib/signing.js";
import { ask, tell } from "./dialog.js";
import { field } from "./form.js";
import { notice } from "./parts.js";

/** @import { Signer } from "../lib/signing.js" */
/** @import { Values } from "./form.js" */

/**
 * As {@link ask}, with a field for the file of the key.
 * @param {Omit<Parameters<typeof ask>[0], "run">} question
 * @param {(signer: Signer, values: Values) => Promise<string | void>} run
 */
export function askToSign(question, run) {
  if (!isSecureContext) {
    const advice = "Give the admin port TLS, or forward it to localhost, and open the console there.";
    return tell(question.title, notice("warn", "Browsers sign only in pages from HTTPS or from this machine", advice));
  }
  const picked = field("Private key", "key", {
    type: "file",
    required: true,
    hint: "A PEM file with an Ed25519 or P-256 key. It stays in this browser: only the signature is sent.",
  });
  ask({
    ...question,
    fields: [question.fields, picked],
    run: async (values) => run(await signerOf(picked.querySelector("input")?.files?.[0] ?? new Blob()), values),
  });
}
