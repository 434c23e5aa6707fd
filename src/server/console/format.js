// Numbers, durations and bytes as text, and back.

const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** The characters that a text may contain to be shown as such: no control characters other than tab and line breaks. */
const UNPRINTABLE = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f]/;

const plural = (count, word) => `${formatCount(count)} ${word}${count === 1 ? "" : "s"}`;

const formatCount = (count) => Math.round(count).toLocaleString("en-US");

/** Formats a number with about three digits. */
function formatDigits(number) {
  const digits = number >= 100 || Number.isInteger(number) ? 0 : number >= 10 ? 1 : 2;
  return number.toLocaleString("en-US", { maximumFractionDigits: digits });
}

function formatBytes(bytes) {
  const unit = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), SIZE_UNITS.length - 1);
  return `${formatDigits(bytes / 1024 ** unit)} ${SIZE_UNITS[unit]}`;
}

function formatSeconds(seconds) {
  if (seconds < 0.001) return `${formatDigits(seconds * 1e6)} µs`;
  if (seconds < 1) return `${formatDigits(seconds * 1e3)} ms`;
  if (seconds < 100) return `${formatDigits(seconds)} s`;
  if (seconds < 6000) return `${formatCount(seconds / 60)} min`;
  return seconds < 172_800 ? `${formatCount(seconds / 3600)} h` : `${formatCount(seconds / 86_400)} days`;
}

function toBase64(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; at += 0x8000) {
    text += String.fromCharCode(...bytes.subarray(at, at + 0x8000));
  }
  return btoa(text);
}

const fromBase64 = (text = "") => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

const toUtf8 = (text) => new TextEncoder().encode(text);

/** Returns the text that the bytes encode, or null if they are not printable UTF-8. */
function toText(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return UNPRINTABLE.test(text) ? null : text;
  } catch {
    return null;
  }
}

/** Returns the id of a lease as `sicli` prints it. */
const leaseName = (id) => BigInt.asUintN(64, BigInt(id)).toString(16).padStart(16, "0");

const hexByte = (byte) => byte.toString(16).padStart(2, "0");

/** Formats a key in one line. Bytes that are no text, and backslashes, are escaped: `\xff`, `\\`. */
function formatKey(bytes) {
  const text = toText(bytes);
  if (text !== null) return text.replaceAll("\\", "\\\\").replace(/[\t\r\n]/g, (c) => `\\x${hexByte(c.charCodeAt(0))}`);
  const escape = (byte) => (byte < 32 || byte > 126 ? `\\x${hexByte(byte)}` : String.fromCharCode(byte));
  return Array.from(bytes, (byte) => (byte === 92 ? "\\\\" : escape(byte))).join("");
}

/** Parses a key as `formatKey` formats it. */
function parseKey(text) {
  const parts = text.split(/(\\x[0-9a-fA-F]{2}|\\\\)/);
  const bytes = parts.flatMap((part) => {
    if (part === "\\\\") return [92];
    return /^\\x/.test(part) ? [parseInt(part.slice(2), 16)] : [...toUtf8(part)];
  });
  return Uint8Array.from(bytes);
}

const isSame = (a, b) => a.length === b.length && a.every((byte, at) => byte === b[at]);
