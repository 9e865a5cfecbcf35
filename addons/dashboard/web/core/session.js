// Login and logout.
//
// The secret of `trireme dashboard` ends with that process, and all tabs share it. In the addon it is the user's
// own token, which is kept no longer than the tab.
import { request, secret } from "./api.js";
import { createStore, useStore } from "./store.js";

/** @import {Failure} from "./api.js" */
/**
 * @typedef {{user: string, groups: string[], namespace: string, cluster: string, version: string}} Session
 * @typedef {{phase: "starting" | "in"} | {phase: "out", mode: string, reason?: string}
 *   | {phase: "failed", error: Failure}} Login
 */

const KEY = "trireme.session";
const RETRY_MS = 3000;

export const login = createStore(/** @type {Login} */ ({ phase: "starting" }));
export const session = createStore(
  /** @type {Session} */ ({ user: "", groups: [], namespace: "", cluster: "", version: "" }),
);
let mode = "";
let entered = false;

export function useSession() {
  return useStore(session);
}

/** Logs in with the URL's one-time token or the stored secret. */
export function startSession() {
  secret.listen(() => {
    if (secret.get() || login.get().phase !== "in") return;
    login.set({ phase: "out", mode, reason: "Your session has ended. Sign in again." });
  });
  addEventListener("hashchange", () => {
    if (location.hash.startsWith("#token=")) location.reload();
  });
  addEventListener("storage", ({ key, newValue }) => {
    if (key !== KEY) return;
    if (newValue) resume(null);
    else location.reload();
  });
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token) history.replaceState(null, "", location.pathname + location.search);
  resume(token);
}

/** @param {string} token */
export async function signIn(token) {
  await exchange(token);
  await resume(null);
}

export async function signOut() {
  // The secret is forgotten even if the gateway is gone.
  await request("/gateway/session", { method: "DELETE", signal: AbortSignal.timeout(RETRY_MS) }).catch(() => undefined);
  storage().removeItem(KEY);
  sessionStorage.clear();
  location.assign("/");
}

/** @param {string | null} token */
async function resume(token) {
  /** @type {string | undefined} */
  let reason;
  try {
    mode ||= (await request("/gateway/info")).mode;
    // A used link still opens the session that it started. The addon takes no token from a link, which could
    // put the user into another account.
    if (token && mode === "local") {
      await exchange(token).catch((error) => {
        if (error.code === 0) throw error;
        reason = error.message;
      });
    }
    secret.set(storage().getItem(KEY));
    if (secret.get()) enter(await request("/gateway/session"));
    else login.set({ phase: "out", mode, reason });
  } catch (thrown) {
    const error = /** @type {Failure} */ (thrown);
    if (error.code === 401) {
      login.set({ phase: "out", mode, reason: reason ?? error.message });
    } else {
      login.set({ phase: "failed", error });
      setTimeout(resume, RETRY_MS, secret.get() ? null : token);
    }
  }
}

/**
 * Drafts in memory outlast a new login of the same user. Another user or cluster gets a fresh page.
 * @param {Session} next
 */
function enter(next) {
  const { user, cluster } = session.get();
  if (entered && (!user || user !== next.user || cluster !== next.cluster)) {
    // The user may refuse the reload for unsaved text, which must not be saved with the new session.
    secret.set(null);
    location.reload();
    return;
  }
  session.set(next);
  login.set({ phase: "in" });
  entered = true;
  identify();
}

/** Asks again for a user's name that the gateway could not learn while no master responded. */
async function identify() {
  const own = secret.get();
  for (let delayMs = RETRY_MS; !session.get().user && secret.get() === own; delayMs *= 2) {
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    await request("/gateway/session").then(session.set, () => undefined);
  }
}

/** @param {string} token */
async function exchange(token) {
  const response = await request("/gateway/session", { method: "POST", body: { token } });
  storage().setItem(KEY, response.secret);
}

function storage() {
  return mode === "local" ? localStorage : sessionStorage;
}
