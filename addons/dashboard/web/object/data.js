// The values of a ConfigMap or Secret. A secret value enters the document only after a click.
import { bytes } from "../core/format.js";
import { isSecret } from "../core/secrets.js";
import { html, useMemo, useState } from "../core/view.js";
import { Button, CopyButton } from "../ui/controls.js";
import { Card } from "../ui/layout.js";

/** @param {{object: import("../core/api.js").KubeObject}} props */
export function Data({ object }) {
  const entries = useMemo(() => {
    const secret = isSecret(object);
    const [plain, encoded] = secret ? [{}, object.data] : [object.data, object.binaryData];
    return [
      ...Object.entries(plain ?? {}).map(([name, text]) => ({ name, text })),
      ...Object.entries(encoded ?? {}).map(([name, base64]) => ({ name, secret, ...decode(base64 ?? "") })),
    ];
  }, [object]);
  return html`<${Card} title="Data" flush>
    ${entries.map((entry) => html`<${Entry} key=${entry.name} ...${entry} />`)}
    ${!entries.length && html`<div class="table-note">No data</div>`}
  <//>`;
}

/** @param {{name: string, text: string, note?: string, secret?: boolean}} props */
export function Entry({ name, text, note, secret }) {
  const [revealed, setRevealed] = useState(false);
  const toggle = html`<${Button} small variant="ghost" icon=${revealed ? "eye-off" : "eye"}
    label="${revealed ? "Hide" : "Reveal"} ${name}" onClick=${() => setRevealed(!revealed)} />`;
  return html`<div class="object-entry">
    <div>${name} <small class="muted">${note}</small></div>
    <pre>${secret && !revealed ? "••••••••••••" : text}</pre>
    <div class="row">${secret && toggle}<${CopyButton} text=${text} label="Copy ${name}" /></div>
  </div>`;
}

/** @param {string} base64 */
function decode(base64) {
  const raw = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  try {
    return { text: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(raw), note: bytes(raw.length) };
  } catch {
    return { text: base64, note: `${bytes(raw.length)}, binary, as base64` };
  }
}
