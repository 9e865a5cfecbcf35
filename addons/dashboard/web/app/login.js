// The login form of both modes.
import { signIn } from "../core/session.js";
import { html, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Button, Field } from "../ui/controls.js";
import { Notice } from "../ui/states.js";

/** @param {{mode: string, reason?: string}} props */
export function Login({ mode, reason }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const [failure, setFailure] = useState("");
  const [busy, setBusy] = useState(false);
  useLayoutEffect(() => {
    document.title = "Sign in · Trireme";
    input.current?.focus();
  }, []);
  /** @param {Event} event */
  const submit = async (event) => {
    event.preventDefault();
    // A token may be pasted as a whole link or header, and wrapped by a terminal.
    const token = (input.current?.value ?? "").replace(/^.*#token=|^\s*Bearer\s|\s/g, "");
    setBusy(true);
    await signIn(token).catch((error) => setFailure(error.message));
    setBusy(false);
  };
  const help =
    mode === "local"
      ? html`<p>Open the link that this command prints, or paste it above. Each link works once.</p><pre>trireme dashboard</pre>`
      : html`<p>You get the rights of the token's user. For a ServiceAccount:</p><pre>kubectl create token NAME -n NAMESPACE</pre>`;
  return html`<form class="card login" onSubmit=${submit}>
    <img src="/static/logo.svg" alt="" width="44" height="44" />
    <h1>Sign in to Trireme</h1>
    ${(failure || reason) && html`<${Notice} tone="bad">${failure || reason}<//>`}
    <${Field} label="Token"><input type="password" required autocomplete="off" ref=${input} /><//>
    <${Button} type="submit" variant="primary" busy=${busy}>Sign in<//>
    <footer class="muted">${help}</footer>
  </form>`;
}
