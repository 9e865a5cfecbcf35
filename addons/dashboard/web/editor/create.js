// The view that creates objects from typed text, files and templates.
import { plural } from "../core/format.js";
import { kindById, kindOf, objectUrl, useKinds } from "../core/kinds.js";
import { useNamespace } from "../core/namespaces.js";
import { useQuery } from "../core/router.js";
import { maskSecret } from "../core/secrets.js";
import { useSession } from "../core/session.js";
import { html, useRef, useState } from "../core/view.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Badge } from "../ui/indicators.js";
import { PageHeader } from "../ui/layout.js";
import { Menu } from "../ui/menu.js";
import { Loading, Notice } from "../ui/states.js";
import { toast } from "../ui/toast.js";
import { Editor } from "./code.js";
import { createAll, dryRun, titleOf } from "./creation.js";
import { Diff } from "./diff.js";
import { problemsOf, toYaml } from "./document.js";
import { useDraft } from "./drafts.js";
import { readText } from "./files.js";
import { Warnings } from "./review.js";
import { TEMPLATES, templateOf } from "./templates.js";
import { editable } from "./update.js";

/** @import {Item} from "./creation.js" */
/** @typedef {{items?: Item[], problems?: import("./document.js").Problem[], busy?: boolean}} Progress */

export function Create() {
  const [kindId] = useQuery("kind");
  const kinds = useKinds();
  return kinds.length ? html`<${Form} kind=${kinds.find(({ id }) => id === kindId)} />` : html`<${Loading} />`;
}

/** @param {{kind?: import("../core/kinds.js").Kind}} props The kind whose template is the first text. */
function Form({ kind }) {
  const session = useSession();
  const namespace = useNamespace() || session.namespace || "default";
  const [draft, setDraft] = useDraft(/** @type {{text?: string, unsaved?: boolean}} */ ({}), (it) => !!it.unsaved);
  const { text = kind ? templateOf(kind) : "", unsaved = false } = draft;
  const [{ items, problems, busy }, setProgress] = useState(/** @type {Progress} */ ({}));
  const [created, setCreated] = useState({ items: /** @type {Item[]} */ ([]), complete: true });
  /** @param {() => Promise<Progress>} step */
  const run = async (step) => {
    if (busy) return;
    setProgress({ items, busy: true });
    setProgress(await step().catch((error) => ({ problems: problemsOf(error) })));
  };
  /** @type {(more: string, own: boolean) => void} */
  const add = (more, own) => setDraft({ text: unsaved ? joined([text, more]) : more, unsaved: unsaved || own });
  /** @param {File[]} files */
  const upload = (files) =>
    run(async () => {
      if (files.length) add(joined(await Promise.all(files.map(textOf))), true);
      return {};
    });
  const earlier = created.complete ? [] : created.items;
  const review = () =>
    run(async () => {
      const checked = await dryRun(text, namespace, earlier);
      return checked.problems.length ? { problems: checked.problems } : checked;
    });
  const create = () =>
    run(async () => {
      const done = [...earlier];
      const failures = await createAll(items ?? [], (item) => {
        done.push(item);
        setCreated({ items: done, complete: false });
      });
      setCreated({ items: done, complete: !failures.length });
      setDraft({ text, unsaved: failures.length > 0 });
      return { problems: failures };
    });
  /** @param {DragEvent} event */
  const drag = (event) => {
    if (!event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    if (event.type === "drop") upload([...event.dataTransfer.files]);
  };
  /** @param {string} next */
  const type = (next) => setDraft({ text: next, unsaved: Boolean(next.trim()) });
  return html`<${PageHeader} title="Create" subtitle="Objects without a namespace go to ${namespace}.">
      <${Sources} onTemplate=${(/** @type {string} */ template) => busy || add(template, false)} onFiles=${upload} />
      <${Button} variant="primary" busy=${busy} disabled=${!text.trim()} onClick=${review}>Review<//>
    <//>
    <div class="fill editor-view" onDragOver=${drag} onDrop=${drag}>
      <${Created} ...${created} />
      <${Editor} text=${text} problems=${problems} onChange=${busy ? undefined : type} onSubmit=${review}
        placeholder=${"Paste YAML or JSON, or drop files.\nSeparate objects with ---."} />
    </div>
    ${
      items &&
      html`<${Preview} items=${items} busy=${busy} onCreate=${create}
      onClose=${() => busy || setProgress({})} />`
    }`;
}

/** @param {string[]} texts */
function joined(texts) {
  return texts.reduce((all, text) => `${all}${all.endsWith("\n") ? "" : "\n"}---\n${text}`);
}

/** @param {File} file */
async function textOf(file) {
  const { text, guessed } = await readText(file);
  if (guessed) toast(`${file.name} is not Unicode and was read as Windows-1252. Check its special characters.`, "warn");
  return text;
}

/** @param {{onTemplate: (text: string) => void, onFiles: (files: File[]) => void}} props */
function Sources({ onTemplate, onFiles }) {
  const input = useRef(/** @type {HTMLInputElement | null} */ (null));
  const kinds = [...TEMPLATES.keys()].flatMap((id) => kindById(id) ?? []);
  /** @param {import("../ui/controls.js").Input} event */
  const chosen = ({ currentTarget }) => {
    onFiles([...(currentTarget.files ?? [])]);
    currentTarget.value = "";
  };
  return html`<${Menu} label="Template" icon="file-text"
      items=${kinds.map((kind) => ({ label: kind.kind, onSelect: () => onTemplate(templateOf(kind)) }))} />
    <${Button} icon="upload" onClick=${() => input.current?.click()}>Upload<//>
    <input ref=${input} type="file" multiple hidden onChange=${chosen} />`;
}

/** @param {{items: Item[], complete: boolean}} props */
function Created({ items, complete }) {
  if (!items.length) return null;
  /** @param {Item} item */
  const row = ({ object, result = object, namespace, warnings }) => {
    const url = objectUrl(kindOf(object.apiVersion, object.kind) ?? "", namespace, result.metadata.name);
    return html`<li><a href=${url}>${titleOf(result)}</a>${warnings.map((warning) => ` · Warning: ${warning}`)}</li>`;
  };
  const title = `Created ${plural(items.length, "object")}${complete ? "" : " so far, which another attempt skips"}`;
  return html`<${Notice} tone=${complete ? "ok" : "warn"} title=${title}>
    <ul class="editor-problems">${items.map(row)}</ul>
  <//>`;
}

/** @param {{items: Item[], busy?: boolean, onCreate: () => void, onClose: () => void}} props */
function Preview({ items, busy, onCreate, onClose }) {
  const footer = html`<${Button} autofocus disabled=${busy} onClick=${onClose}>Back to editing<//>
    <${Button} type="submit" variant="primary" busy=${busy}>Create<//>`;
  return html`<${Dialog} wide title="Create ${plural(items.length, "object")}" footer=${footer} onClose=${onClose}
    onSubmit=${onCreate}>
    <p class="muted">The result of a dry run on the server, with its defaults and admission.</p>
    ${items.map((item) => html`<${PreviewItem} item=${item} alone=${items.length === 1} />`)}
  <//>`;
}

/** @param {{item: Item, alone: boolean}} props */
function PreviewItem({ item: { object, result = object, namespace, needs, created, warnings }, alone }) {
  const [open, setOpen] = useState(alone);
  const kind = kindOf(object.apiVersion, object.kind);
  const verdict = needs ? `Not checked: needs ${titleOf(needs)}` : "Valid";
  return html`<details class="editor-item" open=${open}
      onToggle=${(/** @type {{currentTarget: HTMLDetailsElement}} */ event) => setOpen(event.currentTarget.open)}>
      <summary>
        <strong>${titleOf(object)}</strong>${kind?.namespaced && html`<span class="muted"> in ${namespace}</span>`}
        <${Badge} tone=${needs && !created ? "neutral" : "ok"}>${created ? "Created" : verdict}<//>
      </summary>
      ${open && html`<${Diff} before="" after=${toYaml(maskSecret(kind ? editable(kind, result) : result))} />`}
    </details>
    <${Warnings} warnings=${warnings} />`;
}
