// Unsaved text outlives its editor when the object is replaced or the session expires. It may hold Secret values,
// so it stays in memory.
import { currentLocation } from "../core/router.js";
import { useSession } from "../core/session.js";
import { useState } from "../core/view.js";

/** @type {{user: string, place: string, draft: unknown} | undefined} */
let kept;

function place() {
  const { path, query } = currentLocation.get();
  return `${path} ${query.get("tab")}`;
}

// The router has asked before it leaves unsaved text.
currentLocation.listen(() => {
  if (kept?.place !== place()) kept = undefined;
});

/**
 * State that lasts until the user leaves the view.
 * @template T
 * @param {T} initial
 * @returns {[T, (draft: T) => void]}
 */
export function useDraft(initial) {
  const { user } = useSession();
  const [here] = useState(place);
  const [draft, setDraft] = useState(kept?.user === user ? /** @type {T} */ (kept.draft) : initial);
  /** @param {T} next */
  const keep = (next) => {
    if (here === place()) kept = { user, place: here, draft: next };
    setDraft(next);
  };
  return [draft, keep];
}
