// The YAML tab of an object: live to read, and an editor on request.
import { useCan } from "../core/access.js";
import { apiPath } from "../core/kinds.js";
import { useQuery } from "../core/router.js";
import { isSecret, MASK, maskSecret } from "../core/secrets.js";
import { html, useEffect, useMemo, useState } from "../core/view.js";
import { Button, Checkbox, CopyButton } from "../ui/controls.js";
import { confirm } from "../ui/dialog.js";
import { toast } from "../ui/toast.js";
import { Editor, Listing } from "./code.js";
import { problemsOf, toYaml } from "./document.js";
import { useDraft } from "./drafts.js";
import { exact, isRounded } from "./exact.js";
import { download } from "./files.js";
import { Review } from "./review.js";
import { editable, parseEdit, update } from "./update.js";

/** @import {KubeObject} from "../core/api.js" */
/** @import {Kind} from "../core/kinds.js" */
/** @import {Problem} from "./document.js" */
/** @import {Edit, Outcome} from "./update.js" */
/** @typedef {{base: KubeObject, revealed: boolean, original: string, text: string}} Draft */

/** @param {{kind: Kind, object: KubeObject}} props */
export function YamlTab({ kind, object }) {
  const [draft, setDraft] = useDraft(/** @type {Draft | null} */ (null), (it) => it?.text !== it?.original);
  const [requested, setRequested] = useQuery("edit");
  /** @param {boolean} revealed */
  const start = (revealed) =>
    exact(apiPath(kind, object.metadata.namespace, object.metadata.name)).then(
      (base) => {
        const text = toYaml(editable(kind, revealed ? base : maskSecret(base)));
        setDraft({ base, revealed, original: text, text });
      },
      (error) => toast(error.message, "bad"),
    );
  useEffect(() => {
    if (!requested) return;
    setRequested(null);
    if (!draft) start(false);
  }, [requested]);
  if (draft) return html`<${Editing} kind=${kind} draft=${draft} setDraft=${setDraft} />`;
  return html`<${Reading} kind=${kind} object=${object} onEdit=${start} />`;
}

/** @param {{kind: Kind, object: KubeObject, onEdit: (revealed: boolean) => Promise<void>}} props */
function Reading({ kind, object, onEdit }) {
  const { namespace, name } = object.metadata;
  const [revealed, setRevealed] = useState(false);
  const [managed, setManaged] = useState(false);
  const [busy, setBusy] = useState(false);
  const allowed = useCan({ verb: "update", group: kind.group, resource: kind.plural, namespace, name });
  const precise = useUnrounded(kind, object);
  const text = useMemo(() => {
    const { managedFields, ...metadata } = precise.metadata;
    const shown = managed ? precise : { ...precise, metadata };
    return toYaml(revealed ? shown : maskSecret(shown));
  }, [precise, managed, revealed]);
  const save = () => {
    download(`${name}.yaml`, text);
    if (isSecret(object) && !revealed) toast("The file lacks the values. Tick Show values to include them.", "warn");
  };
  const edit = () => {
    setBusy(true);
    onEdit(revealed).then(() => setBusy(false));
  };
  return html`<div class="fill editor-view">
    <div class="row">
      <${Checkbox} label="Managed fields" checked=${managed} onChange=${setManaged} />
      ${isSecret(object) && html`<${Checkbox} label="Show values" checked=${revealed} onChange=${setRevealed} />`}
      <span class="spacer" />
      <${CopyButton} text=${text} label="Copy YAML" />
      <${Button} small variant="ghost" icon="download" label="Download" onClick=${save} />
      ${
        kind.verbs.includes("update") &&
        html`<${Button} icon="pencil" busy=${busy} disabled=${!allowed} onClick=${edit}
        title=${allowed === false ? `You may not update ${kind.plural}` : undefined}>Edit YAML<//>`
      }
    </div>
    <${Listing} text=${text} />
  </div>`;
}

/**
 * Reads an object again if the watch has rounded one of its integers.
 * @param {Kind} kind
 * @param {KubeObject} object
 */
function useUnrounded(kind, object) {
  const { namespace, name, resourceVersion } = object.metadata;
  const [read, setRead] = useState(object);
  useEffect(() => {
    if (isRounded(object)) exact(apiPath(kind, namespace, name)).then(setRead, (error) => toast(error.message, "warn"));
  }, [resourceVersion]);
  return resourceVersion && read.metadata.resourceVersion === resourceVersion ? read : object;
}

/** @param {{kind: Kind, draft: Draft, setDraft: (draft: Draft | null) => void}} props */
function Editing({ kind, draft, setDraft }) {
  const { base, text, revealed } = draft;
  const [{ review, problems, busy }, setState] = useState(
    /** @type {{review?: {edit: Edit, outcome: Outcome}, problems?: Problem[], busy?: boolean}} */ ({}),
  );
  const changed = text !== draft.original;
  /** @type {(earlier?: Edit, reviewed?: Outcome) => Promise<void>} */
  const write = async (earlier, reviewed) => {
    if (busy) return;
    setState({ review, busy: true });
    let edit = earlier;
    try {
      edit ??= parseEdit(kind, base, text);
      const outcome = await update(edit, reviewed);
      if (!reviewed || !outcome.result) return setState({ review: { edit, outcome } });
      toast(`${kind.kind} ${base.metadata.name} saved`);
      for (const warning of outcome.warnings) if (!reviewed.warnings.includes(warning)) toast(warning, "warn");
      setDraft(null);
    } catch (error) {
      setState({ problems: problemsOf(error, edit?.node) });
    }
  };
  const cancel = async () => {
    const question = {
      title: "Discard your changes?",
      message: "They are not saved.",
      action: "Discard",
      danger: true,
    };
    if (!changed || (await confirm(question))) setDraft(null);
  };
  const hint = isSecret(base)
    ? `Values are base64, and ${MASK} keeps one as it is. Put plain text under stringData.`
    : "Fields that the server owns are left out.";
  return html`<div class="fill editor-view">
    <div class="row">
      <span class="muted">${hint}</span><span class="spacer" />
      <div class="row">
        <${Button} disabled=${busy} onClick=${cancel}>Cancel<//>
        <${Button} variant="primary" busy=${busy} disabled=${!changed} onClick=${() => write()}>Review changes<//>
      </div>
    </div>
    <${Editor} text=${text} problems=${problems} onSubmit=${() => write()}
      onChange=${busy ? undefined : (/** @type {string} */ next) => setDraft({ ...draft, text: next })} />
    ${
      review &&
      html`<${Review} ...${review} revealed=${revealed} busy=${busy} write=${write}
      onClose=${() => busy || setState({})} />`
    }
  </div>`;
}
