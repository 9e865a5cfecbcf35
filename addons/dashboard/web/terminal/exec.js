// `kubectl exec -it` over a WebSocket (v5.channel.k8s.io): the first byte of each message is its channel.
import { openSocket } from "../core/api.js";

/** @import {Json} from "../core/api.js" */
/**
 * @typedef {{namespace: string, pod: string, container: string, signal: AbortSignal, onOutput: () => void,
 *   terminal: import("../vendor/xterm/xterm.js").Terminal}} Session
 * @typedef {{tone: import("../core/status.js").Tone, message: string}} Ending
 */

const [STDIN, STATUS, RESIZE] = [0, 3, 4];
const INPUT_CHUNK_BYTES = 16 << 10;
/** A browser's WebSocket has no backpressure, so output that xterm cannot keep up with is skipped. */
const MAX_BACKLOG_BYTES = 4 << 20;
const SKIPPED = "\x1b[0m\r\n[output skipped: it arrives faster than the terminal can show it]\r\n";
const SHELLS = [
  ["sh", "-c", "export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec sh"],
  ["/bin/bash"],
  ["/bin/sh"],
  ["/bin/busybox", "sh"],
];
/** Exit codes of runtimes for a program that they cannot start. */
const NOT_STARTED = ["126", "127", "128", "255"];

/**
 * Runs the user's command, or else the first shell that the image has.
 * @param {Session} session
 * @param {string} command Words, which quotes may group; no shell interprets them.
 * @returns {Promise<Ending>}
 */
export async function run(session, command) {
  const words = command.match(/(?:"[^"]*"|'[^']*'|\S)+/g)?.map((word) => word.replace(/(["'])(.*?)\1/g, "$2"));
  let cause = "";
  for (const candidate of words ? [words] : SHELLS) {
    const { status, used } = await exec(session, candidate);
    if (session.signal.aborted) return { tone: "neutral", message: "Disconnected." };
    if (!status) return { tone: "warn", message: "The connection was lost." };
    const exit = status.details?.causes?.find((/** @type {Json} */ { reason }) => reason === "ExitCode");
    const code = status.status === "Success" ? "0" : exit?.message;
    const missing = !used && (code ? NOT_STARTED.includes(code) : (status.code ?? 500) === 500);
    if (words || !missing) {
      if (!code) return { tone: "bad", message: status.message };
      return { tone: code === "0" ? "neutral" : "warn", message: `The session ended with exit code ${code}.` };
    }
    cause ||= status.message;
  }
  return { tone: "bad", message: `No shell could be started. If the image has none, use kubectl debug. ${cause}` };
}

/**
 * Connects one process to the terminal until it ends. It is `used` once it has had input.
 * @param {Session} session
 * @param {string[]} command
 * @returns {Promise<{status?: Json, used: boolean}>}
 */
function exec({ namespace, pod, container, terminal, signal, onOutput }, command) {
  const query = new URLSearchParams({ container, stdin: "true", stdout: "true", tty: "true" });
  for (const word of command) query.append("command", word);
  const socket = openSocket(`/k8s/api/v1/namespaces/${namespace}/pods/${pod}/exec?${query}`, ["v5.channel.k8s.io"]);
  socket.binaryType = "arraybuffer";
  const [encoder, write] = [new TextEncoder(), writer(terminal)];
  let used = false;
  /** @type {(channel: number, bytes: Uint8Array) => void} */
  const send = (channel, bytes) => {
    for (let start = 0; start < bytes.length && socket.readyState === WebSocket.OPEN; start += INPUT_CHUNK_BYTES) {
      socket.send(new Uint8Array([channel, ...bytes.subarray(start, start + INPUT_CHUNK_BYTES)]));
      used ||= channel === STDIN;
    }
  };
  const resize = () => send(RESIZE, encoder.encode(JSON.stringify({ Width: terminal.cols, Height: terminal.rows })));
  const listeners = [
    terminal.onData((text) => send(STDIN, encoder.encode(text))),
    terminal.onBinary((text) =>
      send(
        STDIN,
        Uint8Array.from(text, (byte) => byte.charCodeAt(0)),
      ),
    ),
    terminal.onResize(resize),
  ];
  return new Promise((resolve) => {
    /** @param {Json} [status] */
    const end = (status) => {
      for (const listener of listeners) listener.dispose();
      Object.assign(socket, { onmessage: null, onclose: null }).close();
      resolve({ status, used });
    };
    signal.addEventListener("abort", () => end());
    socket.onopen = resize;
    socket.onclose = () => end();
    socket.onmessage = ({ data }) => {
      const bytes = new Uint8Array(data);
      if (bytes.length > 1 && bytes[0] === STATUS) return end(JSON.parse(new TextDecoder().decode(bytes.subarray(1))));
      onOutput();
      if (bytes.length > 1) write(bytes.subarray(1));
    };
  });
}

/**
 * Returns a function that writes output. It skips the oldest, so that the prompt after a flood is shown.
 * @param {Session["terminal"]} terminal
 */
function writer(terminal) {
  /** @type {(Uint8Array | string)[]} */
  let queue = [];
  let queuedBytes = 0;
  let busy = false;
  const flush = () => {
    const chunks = queue;
    [queue, queuedBytes, busy] = [[], 0, chunks.length > 0];
    for (const chunk of chunks) terminal.write(chunk, chunk === chunks.at(-1) ? flush : undefined);
  };
  return (/** @type {Uint8Array} */ bytes) => {
    if (queuedBytes > MAX_BACKLOG_BYTES) [queue, queuedBytes] = [[SKIPPED], 0];
    queue.push(bytes);
    queuedBytes += bytes.length;
    if (!busy) flush();
  };
}
