// The Terminal tab of a Pod. Only its button starts a process: neither a link nor a lost connection does.
import { useCan } from "../core/access.js";
import { useLeaveGuard, useQuery } from "../core/router.js";
import { html, stylesheet, useLayoutEffect, useRef, useState } from "../core/view.js";
import { containersOf, defaultContainer, statusOf } from "../logs/containers.js";
import { Button, Select } from "../ui/controls.js";
import { Status } from "../ui/indicators.js";
import { Empty, Failed, Notice } from "../ui/states.js";
import { run } from "./exec.js";
import { openScreen } from "./screen.js";

await stylesheet(new URL("./terminal.css", import.meta.url));

/** Leaves the last program's alternate screen and mouse mode, resets the other modes, and keeps the scrollback. */
const NEW_SESSION = "\x1b[?1047l\x1b[?1000l\x1b[!p\r\n";

/** @param {{object: import("../core/api.js").KubeObject}} props */
export function TerminalTab({ object }) {
  const { namespace, name } = object.metadata;
  const options = containersOf(object);
  const [chosen, setContainer] = useQuery("container");
  const container = options.find(({ id }) => id === chosen)?.id ?? defaultContainer(object);
  const [command, setCommand] = useState("");
  const [phase, setPhase] = useState(/** @type {"Idle" | "Connecting" | "Connected" | "Ended"} */ ("Idle"));
  const [ending, setEnding] = useState(/** @type {import("./exec.js").Ending | undefined} */ (undefined));
  const allowed = useCan({ verb: "create", resource: "pods", subresource: "exec", namespace, name });
  const form = useRef(/** @type {HTMLElement | null} */ (null));
  const host = useRef(/** @type {HTMLElement | null} */ (null));
  const held = useRef(/** @type {{screen?: ReturnType<typeof openScreen>, abort?: AbortController}} */ ({})).current;
  const active = phase === "Connecting" || phase === "Connected";
  const running = statusOf(object, container)?.state?.running;
  useLeaveGuard(active, "End the terminal session?");
  const release = () => {
    held.abort?.abort();
    held.screen?.close();
  };
  useLayoutEffect(() => release, []);
  /** @param {Event} event */
  const toggle = async (event) => {
    event.preventDefault();
    if (active || !host.current) return held.abort?.abort();
    held.screen?.terminal.write(NEW_SESSION);
    held.screen ??= openScreen(host.current, () => form.current?.querySelector("button")?.focus());
    held.abort = new AbortController();
    const { terminal } = held.screen;
    terminal.focus();
    setPhase("Connecting");
    const onOutput = () => setPhase("Connected");
    setEnding(await run({ namespace, pod: name, container, terminal, signal: held.abort.signal, onOutput }, command));
    setPhase("Ended");
  };
  if (allowed === false) return html`<${Failed} error=${{ code: 403, message: "You may not create pods/exec." }} />`;
  const idle = html`<${Empty} icon="terminal" title="Not connected">Connect starts a shell in ${container}.<//>`;
  return html`<div class="fill terminal-view">
    <form class="row" ref=${form} onSubmit=${toggle}>
      <fieldset disabled=${active}>
        <${Select} label="Container" options=${options} value=${container} onChange=${setContainer} />
        <input aria-label="Command" placeholder="Command (default: a shell)" size="28" maxlength="1000" value=${command}
          autocomplete="off" spellcheck=${false}
          onInput=${(/** @type {import("../ui/controls.js").Input} */ event) =>
            setCommand(event.currentTarget.value)} />
      </fieldset>
      <${Button} type="submit" icon=${active ? "x" : "terminal"} variant=${active ? undefined : "primary"}
        disabled=${!active && !(allowed && running)}>${active ? "Disconnect" : ending ? "Reconnect" : "Connect"}<//>
      ${active && html`<${Status} text=${phase} tone=${phase === "Connected" ? "ok" : "info"} />`}
      ${!active && !running && html`<${Status} text="The container is not running" tone="warn" />`}
    </form>
    ${phase === "Ended" && html`<${Notice} tone=${ending?.tone}>${ending?.message}<//>`}
    <div class="terminal-frame" data-phase=${phase}>
      <div class="terminal-screen" ref=${host} />${phase === "Idle" && idle}
    </div>
    <small class="muted">Ctrl+Shift+C copies · Ctrl+Shift+V pastes · Ctrl+. leaves the terminal</small>
  </div>`;
}
