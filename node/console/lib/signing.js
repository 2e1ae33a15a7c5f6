// Signatures of a party (RFC 7515), made in the browser. The private key is read from a file, and is sent nowhere.

/** @import { Schema } from "../types.js" */
/** @typedef {{ key: Schema<"Jwk">, sign: (document: object) => Promise<string> }} Signer */

/** The kinds of keys, by their algorithms in JWS, as WebCrypto imports them and signs with them. */
const ALGORITHMS = {
  EdDSA: { name: "Ed25519" },
  ES256: { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
};

const FILE_BYTES_MAX = 65_536;

const utf8 = (/** @type {string} */ text) => new TextEncoder().encode(text);

/** @param {Iterable<number>} bytes */
const base64url = (bytes) =>
  btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""))
    .replaceAll("+", "-")
    .replaceAll("/", "_")
    .replaceAll("=", "");

/**
 * The canonical text of a value (RFC 8785). JavaScript sorts names and writes strings and numbers as that asks.
 * @param {unknown} value
 * @returns {string}
 */
function canonical(value) {
  if (Array.isArray(value)) return `[${value.map(canonical).join(",")}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value);
  const names = Object.keys(value).sort();
  return `{${names.map((name) => `${JSON.stringify(name)}:${canonical(Reflect.get(value, name))}`).join(",")}}`;
}

/**
 * SHA-256 of the canonical text: the digest of terms, or the thumbprint of a key (RFC 7638).
 * @param {object} value
 * @returns {Promise<string | undefined>} Nothing in a page that is no secure context, which has no WebCrypto.
 */
export async function digest(value) {
  if (!isSecureContext) return undefined;
  return base64url(new Uint8Array(await crypto.subtle.digest("SHA-256", utf8(canonical(value)))));
}

/**
 * Reads a private key of Ed25519 or P-256 in PKCS #8 and PEM.
 * @param {Blob} file
 * @returns {Promise<Signer>}
 * @throws {Error} With a sentence about what the file is instead.
 */
export async function signerOf(file) {
  const der = pkcs8(await file.slice(0, FILE_BYTES_MAX).text());
  let lacking = "";
  for (const [alg, algorithm] of Object.entries(ALGORITHMS)) {
    const secret = await crypto.subtle.importKey("pkcs8", der, algorithm, true, ["sign"]).catch((error) => {
      if (error.name === "NotSupportedError") lacking = `, or this browser is too old for ${algorithm.name}`;
    });
    if (!secret) continue;
    const { kty = "", crv = "", x = "", y } = await crypto.subtle.exportKey("jwk", secret);
    const key = { kty, crv, x, ...(y && { y }) };
    const header = { alg, kid: await digest(key) };
    const sign = async (/** @type {object} */ document) => {
      const signed = [header, document].map((part) => base64url(utf8(canonical(part)))).join(".");
      return `${signed}.${base64url(new Uint8Array(await crypto.subtle.sign(algorithm, secret, utf8(signed))))}`;
    };
    return { key, sign };
  }
  throw new Error(`the key is neither Ed25519 nor P-256${lacking}`);
}

/** @param {string} pem */
function pkcs8(pem) {
  const [, base64] = /-----BEGIN PRIVATE KEY-----([A-Za-z0-9+/=\s]+)-----END PRIVATE KEY-----/.exec(pem) ?? [];
  if (!base64 && pem.includes("PRIVATE KEY-----"))
    throw new Error("the key is encrypted, damaged or not in PKCS #8: openssl pkey -in FILE writes it as it is needed");
  if (!base64) throw new Error("the file has no private key in PEM");
  try {
    return Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
  } catch {
    throw new Error("the key in the file is damaged");
  }
}
