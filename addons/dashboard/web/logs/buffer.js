// The latest lines of several logs in the order of their times, in bounded memory.

/**
 * @typedef {{label: string, series: number}} Origin
 * @typedef {{id: number, time: string, text: string, origin: Origin}} Line
 */

const MAX_LINES = 20_000;
const MAX_CHARACTERS = 8_000_000;
// biome-ignore lint/suspicious/noControlCharactersInRegex: matches a terminal's colour and cursor sequences
const ESCAPES = /\x1b\[[0-?]*[ -/]*[@-~]|\r$/g;

export class LogBuffer {
  /** Whether lines have been dropped. */
  overflowed = false;
  /** @type {Line[]} */
  #lines = [];
  #characters = 0;
  #lastId = 0;

  /**
   * @param {Origin} origin
   * @param {string} time Sortable as a text.
   * @param {string} raw
   */
  add(origin, time, raw) {
    const text = raw.replace(ESCAPES, "");
    this.#lines.push({ id: ++this.#lastId, time, text, origin });
    this.#characters += text.length;
    // A page in the background receives lines, but its timers may not run for a minute.
    if (this.#lines.length > 2 * MAX_LINES || this.#characters > 2 * MAX_CHARACTERS) this.#trim();
  }

  snapshot() {
    this.#trim();
    return [...this.#lines];
  }

  #trim() {
    const lines = this.#lines.sort((a, b) => (a.time < b.time ? -1 : Number(a.time > b.time)));
    let dropped = 0;
    while (lines.length - dropped > MAX_LINES || this.#characters > MAX_CHARACTERS) {
      this.#characters -= lines[dropped++].text.length;
      this.overflowed = true;
    }
    lines.splice(0, dropped);
  }
}

/**
 * Pads the fraction of an RFC 3339 time in UTC, so that times compare as texts.
 * @param {string} time
 */
export function sortable(time) {
  return time.replace(/(?:\.(\d*))?Z$/, (_, fraction = "") => `.${fraction.padEnd(9, "0")}Z`);
}
