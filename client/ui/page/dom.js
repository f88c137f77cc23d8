// Helpers that build the page. They only ever create elements and text nodes, so no string can become markup.

/** @typedef {Node | string | null | undefined | false} Child */
/** @typedef {Record<string, string | number>} Attributes */

/**
 * @template {Element} E
 * @param {E} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  fill(element, ...children);
  return element;
}

/**
 * Replaces the children of an element, skipping those that are absent. If one of the old ones has the keyboard's focus,
 * that passes to its like among the new ones or, failing that, to the element itself.
 * @param {Element} element
 * @param {Child[]} children
 */
export function fill(element, ...children) {
  const focused = document.activeElement;
  const inside = element.contains(focused);
  element.replaceChildren(...children.flatMap((child) => (child ? [child] : [])));
  if (!focused || !inside || document.activeElement === focused) return;

  const like = [...element.querySelectorAll(focused.localName)].find((e) => e.isEqualNode(focused));
  if (!like && !element.hasAttribute("tabindex")) element.setAttribute("tabindex", "-1");
  /** @type {HTMLElement} */ (like ?? element).focus({ preventScroll: true });
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function html(tag, attributes = {}, ...children) {
  return build(document.createElement(tag), attributes, children);
}

/**
 * @template {keyof SVGElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes = {}, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Returns a button that looks like a link.
 * @param {string} text
 * @param {string} title
 * @param {() => void} action
 */
export function link(text, title, action) {
  const button = html("button", { type: "button", class: "link", title }, text);
  button.addEventListener("click", action);
  return button;
}

/**
 * Calls a function instead of sending a form.
 * @param {string} id
 * @param {() => Promise<void>} action
 */
export function onSubmit(id, action) {
  byId(id).addEventListener("submit", (event) => {
    event.preventDefault();
    void action();
  });
}

/** @param {string} id */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`the page has no element #${id}`);
  return element;
}

/** @param {string} id */
export function inputById(id) {
  return /** @type {HTMLInputElement} */ (byId(id));
}

/**
 * Sets an element's text only if it has changed. That preserves selections, and keeps screen readers from repeating the
 * text.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** @type {WeakMap<Element, string>} */
const shown = new WeakMap();

/**
 * Rebuilds an element's children if the data behind them has changed.
 * @param {Element} element
 * @param {unknown} data
 * @param {() => Child[]} children
 */
export function refresh(element, data, children) {
  const key = JSON.stringify(data);
  if (shown.get(element) === key) return;
  shown.set(element, key);
  fill(element, ...children());
}

/**
 * Moves the keyboard's focus to a heading, and brings its section into view.
 * @param {string} id
 */
export function goTo(id) {
  byId(id).focus({ preventScroll: true });
  byId(id).scrollIntoView();
}

/** @param {number} n */
export function number(n) {
  return n.toLocaleString("en-GB", { maximumFractionDigits: n < 100 ? 1 : 0 });
}

/**
 * Formats a duration with about three significant digits.
 * @param {number} micros
 */
export function span(micros) {
  const size = Math.abs(micros);
  if (size < 1e6) return `${(micros / 1e3).toFixed(size < 1e4 ? 2 : size < 1e5 ? 1 : 0)} ms`;
  if (size < 1e8) return `${(micros / 1e6).toFixed(2)} s`;
  return size < 6e9 ? `${number(micros / 6e7)} min` : `${number(micros / 36e8)} h`;
}

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), 4);
  return `${number(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

/** @param {string} time */
export function clock(time) {
  return new Date(time).toLocaleTimeString("en-GB");
}

/** @param {number} ms */
export function sleep(ms) {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
