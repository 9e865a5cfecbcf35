// Entry point of the page: the login, then the frame with the URL's view.
import { currentLocation, startRouter } from "../core/router.js";
import { login, startSession } from "../core/session.js";
import { useStore } from "../core/store.js";
import { html, render } from "../core/view.js";
import { Failed, Loading } from "../ui/states.js";
import { Frame } from "./frame.js";
import { Login } from "./login.js";
import { loaderOf } from "./views.js";

function App() {
  const state = useStore(login);
  if (state.phase === "in") return html`<${Frame} />`;
  return html`<main class="entrance">
    ${state.phase === "starting" && html`<${Loading} label="Connecting…" />`}
    ${state.phase === "failed" && html`<${Failed} error=${state.error}><p>Retrying…</p><//>`}
    ${state.phase === "out" && html`<${Login} mode=${state.mode} reason=${state.reason} />`}
  </main>`;
}

startRouter();
startSession();
// The first view loads during the login; the frame reports a failure.
loaderOf(currentLocation.get().segments)?.().catch(() => undefined);
render(html`<${App} />`, document.getElementById("app") ?? document.body);
