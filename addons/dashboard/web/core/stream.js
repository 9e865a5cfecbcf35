// The one WebSocket for all live data. It reconnects by itself and renews its subscriptions.
import { openSocket, request, secret } from "./api.js";
import { createStore } from "./store.js";
import { useEffect, useState } from "./view.js";

/** @import {Failure, Json} from "./api.js" */
/**
 * @typedef {object} Handlers
 * @property {(data: Json) => void} onData
 * @property {(status: Failure, retrying: boolean) => void} [onError]
 * @property {() => void} [onEnd]
 * @property {() => void} [onRestart] The topic is about to start again on a new socket.
 *
 * @typedef {{topic: string, parameters: object | (() => object), handlers: Handlers, started: boolean}} Subscription
 */

/** Three of the gateway's heartbeats. */
const SILENCE_TIMEOUT_MS = 16_000;
const MIN_RETRY_MS = 250;
const MAX_RETRY_MS = 4000;

/** Whether the socket was lost and is not back yet. */
export const disconnected = createStore(false);

/** @type {Map<number, Subscription>} */
const subscriptions = new Map();
/** @type {WebSocket | undefined} */
let socket;
let lastId = 0;
let retryMs = MIN_RETRY_MS;
/** The silence timeout while there is a socket, else the next attempt. */
let timer = 0;

secret.listen(() => {
  close();
  disconnected.set(false);
  if (subscriptions.size) connect();
});

/**
 * Starts a topic and returns the function that cancels it.
 * @param {string} topic
 * @param {Subscription["parameters"]} parameters
 * @param {Handlers} handlers
 */
export function subscribe(topic, parameters, handlers) {
  const id = ++lastId;
  const subscription = { topic, parameters, handlers, started: false };
  subscriptions.set(id, subscription);
  if (socket?.readyState === WebSocket.OPEN) start(subscription, id);
  else connect();
  return () => {
    const running = subscriptions.delete(id) && socket?.readyState === WebSocket.OPEN;
    if (running) socket?.send(JSON.stringify({ id, cancel: true }));
  };
}

/**
 * Follows a topic whose messages replace each other.
 * @param {string} topic
 * @param {object | null} parameters
 * @returns {{data: Json, error: Failure | undefined, loading: boolean, stale: boolean}}
 */
export function useTopic(topic, parameters) {
  const key = parameters && topic + JSON.stringify(parameters);
  const [state, setState] = useState(/** @type {{key?: string, data?: Json, error?: Failure, lost?: boolean}} */ ({}));
  useEffect(() => disconnected.listen(() => setState((last) => ({ ...last, lost: true }))), []);
  useEffect(() => {
    if (!key || !parameters) return undefined;
    return subscribe(topic, parameters, {
      onData: (data) => setState({ key, data }),
      onError: (error, retrying) =>
        setState((last) => ({ key, error, data: retrying && last.key === key ? last.data : undefined })),
    });
  }, [key]);
  const current = state.key === key ? state : undefined;
  const stale = Boolean(current?.data && (current.error || current.lost));
  return { data: current?.data, error: current?.error, loading: Boolean(key) && !current, stale };
}

function connect() {
  if (socket || !secret.get()) return;
  socket = openSocket("/gateway/stream", ["trireme.dashboard.v1"]);
  schedule(reconnect, SILENCE_TIMEOUT_MS);
  socket.onclose = reconnect;
  socket.onopen = () => {
    disconnected.set(false);
    new Map(subscriptions).forEach(start);
  };
  socket.onmessage = (event) => {
    retryMs = MIN_RETRY_MS;
    schedule(reconnect, SILENCE_TIMEOUT_MS);
    deliver(JSON.parse(event.data));
  };
}

/**
 * @param {Subscription} subscription
 * @param {number} id
 */
function start(subscription, id) {
  const { topic, parameters, handlers } = subscription;
  if (subscription.started) handlers.onRestart?.();
  if (!subscriptions.has(id)) return;
  subscription.started = true;
  socket?.send(JSON.stringify({ ...(typeof parameters === "function" ? parameters() : parameters), id, topic }));
}

/** @param {{id: number, data?: Json, error?: Failure, retrying?: boolean, end?: boolean}} message */
function deliver({ id, data, error, retrying = false, end }) {
  const handlers = subscriptions.get(id)?.handlers;
  if (end || (error && !retrying)) subscriptions.delete(id);
  if (error?.code === 401) checkSession();
  if (error) handlers?.onError?.(error, retrying);
  else if (end) handlers?.onEnd?.();
  else handlers?.onData(data);
}

function reconnect() {
  close();
  disconnected.set(true);
  checkSession();
  schedule(connect, retryMs);
  retryMs = Math.min(2 * retryMs, MAX_RETRY_MS);
}

/** Browsers hide why a handshake failed. A plain request ends the session if that is the cause. */
function checkSession() {
  request("/gateway/session", { signal: AbortSignal.timeout(MAX_RETRY_MS) }).catch(() => undefined);
}

function close() {
  clearTimeout(timer);
  if (socket) Object.assign(socket, { onopen: null, onmessage: null, onclose: null }).close();
  socket = undefined;
}

/**
 * @param {() => void} action
 * @param {number} delayMs
 */
function schedule(action, delayMs) {
  clearTimeout(timer);
  timer = setTimeout(action, delayMs);
}
