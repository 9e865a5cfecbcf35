// A dialog to choose from many entries by typing: ARIA's combobox with a listbox.
import { html, useLayoutEffect, useState } from "../core/view.js";
import { Modal } from "./dialog.js";
import { Icon } from "./icon.js";

/** @typedef {{label: string, icon: string, hint?: string, aliases?: string[], onSelect: () => void}} Entry */

const MAX_SHOWN = 60;

/**
 * Returns the entries that contain all words: exact matches first, then those that begin with the text.
 * @param {Entry[]} entries
 * @param {string} typed
 */
export function matching(entries, typed) {
  const text = typed.trim().toLowerCase();
  const words = text.split(/\s+/);
  const ranked = entries.map((entry) => {
    const label = entry.label.toLowerCase();
    const all = `${label} ${entry.hint?.toLowerCase() ?? ""}`;
    const tests = [
      label === text || entry.aliases?.includes(text),
      label.startsWith(text),
      words.every((word) => all.includes(word)),
    ];
    return { entry, rank: tests.indexOf(true) };
  });
  const found = ranked.filter(({ rank }) => rank >= 0).sort((a, b) => a.rank - b.rank);
  return found.slice(0, MAX_SHOWN).map(({ entry }) => entry);
}

/**
 * @param {{label: string, placeholder: string, note?: string, text: string, onText: (text: string) => void,
 *   entries: Entry[], onClose: () => void}} props
 */
export function Picker({ label, placeholder, note, text, onText, entries, onClose }) {
  const [marked, setMarked] = useState(0);
  useLayoutEffect(() => setMarked(0), [text]);
  useLayoutEffect(() => {
    document.getElementById(`picker-${marked}`)?.scrollIntoView({ block: "nearest" });
  }, [marked]);
  /** @param {Entry | undefined} entry */
  const choose = (entry) => {
    if (!entry) return;
    onClose();
    entry.onSelect();
  };
  /** @param {KeyboardEvent} event */
  const onKeyDown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: entries.length - 1 }[event.key];
    if (event.isComposing || (step === undefined && event.key !== "Enter")) return;
    event.preventDefault();
    if (step === undefined) choose(entries[marked]);
    else setMarked((marked + step) % entries.length || 0);
  };
  const options = entries.map(
    (entry, at) => html`<div role="option" id="picker-${at}" aria-selected=${at === marked}
      onClick=${() => choose(entry)} onPointerMove=${() => setMarked(at)}>
      <${Icon} name=${entry.icon} /><span class="truncate">${entry.label}</span><small class="truncate">${entry.hint}</small>
    </div>`,
  );
  return html`<${Modal} class="dialog picker" label=${label} onClose=${onClose}
    onClick=${(/** @type {Event} */ event) => event.target === event.currentTarget && onClose()}>
    <header>
      <${Icon} name="search" size=${18} />
      <input autofocus role="combobox" aria-label=${label} aria-expanded="true" aria-controls="picker-options"
        aria-activedescendant="picker-${marked}" autocomplete="off" spellcheck=${false} maxlength="253"
        placeholder=${placeholder} value=${text} onKeyDown=${onKeyDown}
        onInput=${(/** @type {import("./controls.js").Input} */ event) => onText(event.currentTarget.value)} />
    </header>
    <div role="listbox" id="picker-options" aria-label=${label}>${options}</div>
    ${!entries.length && html`<div class="table-note">No match</div>`}
    <footer class="row">${note ?? html`<kbd>↑</kbd><kbd>↓</kbd>move<kbd>Enter</kbd>open<kbd>Esc</kbd>close`}</footer>
  <//>`;
}
