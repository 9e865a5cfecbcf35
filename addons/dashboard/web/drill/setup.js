// The choice of a scenario and its options. Only a draft whose plan is on the screen can be started.
import { createStore, useStore } from "../core/store.js";
import { html, useState } from "../core/view.js";
import { Button, Checkbox, Field, Select } from "../ui/controls.js";
import { Card } from "../ui/layout.js";
import { Empty } from "../ui/states.js";
import { Plan } from "./plan.js";

/** @import {Input} from "../ui/controls.js" */
/** @import {Draft} from "./plan.js" */

const INTERVALS = [25, 100, 200].map((ms) => ({ id: String(ms), label: `${ms} ms` }));
const SYNTAX =
  "Faults: kill, freeze, cut, one-way-cut, rolling-restart. Targets: store-leader, store-follower, scheduler, " +
  "controllers, address, master, masters, node, nodes, zone, zone/NAME, host/NAME.";

/** Outlives the view, so that a written scenario is still there after its drill. */
const edited = createStore(/** @type {Draft | null} */ (null));

/** @param {{scenarios: {title: string, description: string, text: string}[]}} props */
export function Setup({ scenarios }) {
  const [first] = useState({ scenario: scenarios[0]?.text ?? "", intervalMs: 100, maxPause: "", probesServices: true });
  const draft = useStore(edited) ?? first;
  const [planned, setPlanned] = useState(draft);
  const type = (/** @type {keyof Draft} */ field) => (/** @type {Input} */ event) =>
    edited.set({ ...draft, [field]: event.currentTarget.value });
  const choose = (/** @type {Partial<Draft>} */ change) => {
    const next = { ...draft, ...change };
    edited.set(next);
    setPlanned(next);
  };
  const choices = scenarios.map(
    ({ title, description, text }) => html`<button type="button" class="card drill-scenario"
      aria-pressed=${text === draft.scenario} onClick=${() => choose({ scenario: text })}>
      <strong>${title}</strong><span class="muted">${description}</span>
    </button>`,
  );
  const outdated = html`<${Card} title="Plan">
    <${Empty} title="The scenario has changed" icon="pencil">
      <${Button} variant="primary" onClick=${() => setPlanned(draft)}>Show plan<//>
    <//>
  <//>`;
  return html`
    <div class="drill-scenarios" role="group" aria-label="Scenarios">${choices}</div>
    <div class="grid">
      <${Card} title="Scenario"><div class="stack">
        <${Field} label="Steps in YAML" hint=${SYNTAX}>
          <textarea class="mono drill-yaml" rows="10" spellcheck=${false} value=${draft.scenario} onInput=${type("scenario")} />
        <//>
        <div class="drill-options">
          <${Field} label="Time between writes">
            <${Select} label="Time between writes" options=${INTERVALS} value=${String(draft.intervalMs)}
              onChange=${(/** @type {string} */ id) => choose({ intervalMs: Number(id) })} />
          <//>
          <${Field} label="Longest pause that passes">
            <input type="text" placeholder="any, or such as 5s" maxlength="20" value=${draft.maxPause} onInput=${type("maxPause")} />
          <//>
        </div>
        <${Checkbox} label="Measure Services and DNS, with up to five Pods" checked=${draft.probesServices}
          onChange=${(/** @type {boolean} */ probesServices) => choose({ probesServices })} />
      </div><//>
      ${planned === draft ? html`<${Plan} key=${JSON.stringify(draft)} draft=${draft} />` : outdated}
    </div>`;
}
