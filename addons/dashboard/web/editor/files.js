// Text from and to the user's files.
import { MAX_BYTES } from "./exact.js";

const DOWNLOAD_TIMEOUT_MS = 60_000;
/** Encodings by the first bytes in hexadecimal: a byte order mark, or an ASCII character (YAML 1.2, section 5.2). */
const ENCODINGS = Object.entries({
  "utf-32be": /^0000(feff|00)/,
  "utf-32le": /^(fffe|..00)0000/,
  "utf-16be": /^(feff|00)/,
  "utf-16le": /^(fffe|..00)/,
  "utf-8": /^efbbbf/,
});

/**
 * Reads a text file. One that is not Unicode is `guessed` to be Windows-1252, which includes Latin-1.
 * @param {File} file
 */
export async function readText(file) {
  if (file.size > MAX_BYTES) throw new Error(`${file.name} is larger than the limit of 3 MiB.`);
  const bytes = new Uint8Array(await file.arrayBuffer());
  const start = Array.from(bytes.subarray(0, 4), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const [declared] = ENCODINGS.find(([, pattern]) => pattern.test(start)) ?? [];
  const unicode = decode(bytes, declared ?? "utf-8");
  const text = declared ? unicode : (unicode ?? decode(bytes, "windows-1252"));
  if (text === undefined || text.includes("\0")) throw new Error(`${file.name} is not a text file.`);
  return { text: text.replace(/^\uFEFF/, "").replace(/\r\n?/g, "\n"), guessed: unicode === undefined };
}

/**
 * @param {Uint8Array} bytes
 * @param {string} encoding
 */
function decode(bytes, encoding) {
  try {
    if (!encoding.startsWith("utf-32")) return new TextDecoder(encoding, { fatal: true }).decode(bytes);
    const view = new DataView(bytes.buffer);
    const points = { length: Math.ceil(bytes.length / 4) };
    return Array.from(points, (_, n) => String.fromCodePoint(view.getUint32(4 * n, encoding === "utf-32le"))).join("");
  } catch {
    return undefined;
  }
}

/**
 * @param {string} name
 * @param {string} text
 */
export function download(name, text) {
  const href = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_TIMEOUT_MS);
}
