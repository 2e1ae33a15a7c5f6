// Numbers, sizes, times and messages as people read them.

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 6 });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit" });
const CLOCK = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });
const DATE = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });

/** `1,234,567`. @param {number} value */
export const count = (value) => WHOLE.format(value);

/** `1.23M`. @param {number} value */
export const short = (value) => SHORT.format(Math.abs(value) < 0.005 ? 0 : value);

/** `1,234.57`. @param {number} value */
export const digits = (value) => DIGITS.format(value);

/** `31 Dec, 23:59`, in the browser's time zone. @param {number} time */
export const day = (time) => DAY.format(time);

/** Seconds since then, at least one. @param {string} time */
export const age = (time) => Math.max(1, Math.round((Date.now() - Date.parse(time)) / 1000));

/** `12.5/s`. @param {number} value */
export const rate = (value) => `${short(value < 100 ? Math.round(value * 10) / 10 : value)}/s`;

/** `23:59:59`, in the browser's time zone. @param {string | number} time */
export const clock = (time) => CLOCK.format(new Date(time));

/** `31 Dec 2026, 23:59:59`, in the browser's time zone. @param {string | number} time */
export const date = (time) => DATE.format(new Date(time));

/**
 * `1 shard`, `2 shards`.
 * @param {number} value
 * @param {string} noun
 */
export const counted = (value, noun, plural = `${noun}s`) => `${count(value)} ${value === 1 ? noun : plural}`;

/** `1.5 MiB`. @param {number} value */
export function bytes(value) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10));
  const scaled = value / 1024 ** power;
  return `${scaled < 100 ? Number(scaled.toFixed(1)) : count(scaled)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** `250 µs`, `1.5 s`, `3 days`. @param {number} seconds */
export function duration(seconds) {
  if (seconds === 0) return "0 s";
  if (seconds < 0.001) return `${short(seconds * 1e6)} µs`;
  if (seconds < 1) return `${short(seconds * 1000)} ms`;
  if (seconds < 60) return `${short(seconds)} s`;
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${count(seconds / 86_400)} days`;
}

/** `5 min ago`, `in 3 days`. @param {string | number} time */
export function relative(time) {
  const seconds = Math.round((Date.now() - new Date(time).getTime()) / 1000);
  if (Math.abs(seconds) < 5) return "just now";
  return seconds > 0 ? `${duration(seconds)} ago` : `in ${duration(-seconds)}`;
}

/** `Not authorized` for `not_authorized`. @param {string} name */
export const words = (name) => name.charAt(0).toUpperCase() + name.slice(1).replaceAll(/[_-]/g, " ");

/** A message of the server with a capital and a full stop. A name at its start keeps its spelling. @param {string} text */
export function sentence(text) {
  const capital = text.trim().replace(/^[a-z](?=[a-z]*[ ,])/, (letter) => letter.toUpperCase());
  return /[.?!]$|\n/.test(capital) ? capital : `${capital}.`;
}

/** The start of a text that may be long. @param {string} text */
export const clipped = (text, length = 200) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** @type {Record<string, string>} */
const PROTOCOLS = {
  xmpp: "XMPP",
  mqtt: "MQTT",
  http: "HTTP",
  coap: "CoAP",
  amqp: "AMQP",
  tcp: "TCP",
  tls: "TLS",
  bosh: "BOSH",
  websocket: "WebSocket",
};

/** The usual spelling of a protocol or transport. @param {string} name */
export const protocol = (name) => PROTOCOLS[name] ?? words(name);

/** An address with the user name that its device sends: `aa:bb@example.org` for `aa\3abb@example.org` (XEP-0106). @param {string} address */
export function readable(address) {
  const unescaped = (/** @type {string} */ name) =>
    name.replaceAll(/\\(20|22|26|27|2f|3a|3c|3e|40|5c)/g, (_, code) => String.fromCharCode(parseInt(code, 16)));
  return address.replace(/^[^@/]*(?=@)/, unescaped);
}
