// Arrow keys within a group of controls.

/**
 * Handles `keydown` on a group: arrows, Home and End move the focus among its buttons and links.
 * @param {KeyboardEvent & {currentTarget: HTMLElement}} event
 */
export function moveFocus(event) {
  /** @type {NodeListOf<HTMLElement>} */
  const items = event.currentTarget.querySelectorAll("button:enabled, a[href]");
  const at = [...items].findIndex((item) => item.matches(":focus"));
  const next = { ArrowRight: at + 1, ArrowDown: at + 1, ArrowLeft: at - 1, ArrowUp: at - 1, Home: 0, End: -1 }[
    event.key
  ];
  if (next === undefined || event.altKey || event.metaKey) return;
  event.preventDefault();
  [...items].at(next % items.length)?.focus();
}
