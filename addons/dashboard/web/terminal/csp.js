// Runs xterm without inline styles, which the CSP forbids. xterm writes <style> elements and, for true colours,
// style attributes; both are redirected to the CSS object model here.

/**
 * Wraps `document.createElement` until the returned function is called, for one terminal at a time. The option
 * `documentOverride` would be narrower, but xterm's rows and scroll bar ignore it.
 */
export function redirectStyles() {
  /** @type {CSSStyleSheet[]} */
  const sheets = [];
  const create = document.createElement.bind(document);
  /** @param {string} tag */
  const createElement = (tag) => {
    if (tag === "span") return Object.assign(create(tag), { setAttribute });
    if (tag !== "style") return create(tag);
    const sheet = new CSSStyleSheet();
    sheets.push(sheet);
    document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
    return Object.defineProperty(create("template"), "textContent", { set: (text) => sheet.replaceSync(text) });
  };
  Object.assign(document, { createElement });
  return () => {
    Reflect.deleteProperty(document, "createElement");
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet));
  };
}

/**
 * @this {HTMLElement}
 * @param {string} name
 * @param {string} value
 */
function setAttribute(name, value) {
  if (name === "style") this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}
