// Unsaved text outlives its editor when the object is replaced or the session expires. It may hold Secret values,
// so it stays in memory.
import { currentLocation, guardLeaving } from "../core/router.js";
import { useSession } from "../core/session.js";
import { useState } from "../core/view.js";

/** @type {{user: string, place: string, draft: unknown, release?: () => void} | undefined} */
let kept;

function place() {
  const { path, query } = currentLocation.get();
  return `${path} ${query.get("tab")}`;
}

// The router has asked before it leaves unsaved text.
currentLocation.listen(() => {
  if (kept?.place === place()) return;
  kept?.release?.();
  kept = undefined;
});

/**
 * State that lasts until the user leaves the view.
 * @template T
 * @param {T} initial
 * @param {(draft: T) => boolean} isUnsaved Whether to ask first, also while the editor is not shown.
 * @returns {[T, (draft: T) => void]}
 */
export function useDraft(initial, isUnsaved) {
  const { user } = useSession();
  const [here] = useState(place);
  const [draft, setDraft] = useState(kept?.user === user ? /** @type {T} */ (kept.draft) : initial);
  /** @param {T} next */
  const keep = (next) => {
    setDraft(next);
    if (here !== place()) return;
    kept?.release?.();
    const release = isUnsaved(next) ? guardLeaving("Discard your unsaved changes?") : undefined;
    kept = { user, place: here, draft: next, release };
  };
  return [draft, keep];
}
