// A button with a menu. As a popover, the menu is never clipped, and Escape or a click outside closes it.
import { html, useLayoutEffect, useRef, useState } from "../core/view.js";
import { Button } from "./controls.js";
import { moveFocus } from "./focus.js";
import { Icon } from "./icon.js";

/**
 * @typedef {{label: string, icon?: string, danger?: boolean, disabled?: boolean, title?: string,
 *   onSelect: () => void}} Item
 */

const GAP_PX = 6;

/** @param {{label: string, icon?: string, iconOnly?: boolean, variant?: string, items: Item[]}} props */
export function Menu({ label, icon, iconOnly, variant, items }) {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const [open, setOpen] = useState(false);
  useLayoutEffect(() => {
    const menu = element.current;
    const button = menu?.previousElementSibling;
    if (!menu || !(button instanceof HTMLButtonElement)) return;
    button.popoverTargetElement = menu;
    if (!open) return;
    const { top, right, bottom } = button.getBoundingClientRect();
    const fits = bottom + GAP_PX + menu.offsetHeight < innerHeight;
    menu.style.top = `${fits ? bottom + GAP_PX : Math.max(GAP_PX, top - GAP_PX - menu.offsetHeight)}px`;
    menu.style.left = `${Math.max(GAP_PX, right - menu.offsetWidth)}px`;
    [...menu.querySelectorAll("button")].find((item) => !item.disabled)?.focus();
  }, [open]);
  /** @param {Item} item */
  const entry = (item) => {
    const select = () => {
      element.current?.hidePopover();
      item.onSelect();
    };
    return html`<button type="button" role="menuitem" class=${item.danger ? "tone-bad" : ""} title=${item.title}
      disabled=${item.disabled} onClick=${select}>${item.icon && html`<${Icon} name=${item.icon} />`}${item.label}</button>`;
  };
  const face = iconOnly
    ? { label, icon: icon ?? "ellipsis" }
    : { icon, children: html`<span class="truncate">${label}</span><${Icon} name="chevron-down" size=${14} />` };
  return html`<${Button} variant=${variant} aria-haspopup="menu" aria-expanded=${open} ...${face} />
    <div class="menu" popover="auto" role="menu" ref=${element} onKeyDown=${moveFocus}
      onToggle=${(/** @type {ToggleEvent} */ event) => setOpen(event.newState === "open")}>
      ${open && items.map(entry)}
    </div>`;
}
