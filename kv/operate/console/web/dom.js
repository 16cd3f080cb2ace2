// All text enters the document through these functions or textContent, so it is never read as markup.

/**
 * el makes an element.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} [className]
 * @param {...(Node|string)} children
 */
export function el(tag, className = "", ...children) {
  const e = document.createElement(tag);
  if (className) e.className = className;
  e.append(...children);
  return e;
}

/**
 * @param {string} href
 * @param {string} className
 * @param {...(Node|string)} children
 */
export function link(href, className, ...children) {
  return Object.assign(el("a", className, ...children), { href });
}

/**
 * choices returns a link for each choice.
 * @param {import("./types.js").Choice[]} [all]
 */
export function choices(all = []) {
  return all.map((c) => link(c.link, c.chosen ? "chosen" : "", c.text));
}

/**
 * @param {string} label
 * @param {() => void} onclick
 */
export function button(label, onclick) {
  return Object.assign(el("button", "", label), { type: "button", onclick });
}

/** @param {string} id */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/**
 * fill replaces the children of an element, and keeps the nodes that are equal, with their selection and focus.
 * @param {Node} parent
 * @param {Node[]} children
 */
export function fill(parent, children) {
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
  children.forEach((child, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.appendChild(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode()) && !(old instanceof HTMLButtonElement)) {
      fill(old, [...child.childNodes]);
    } else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
}

/**
 * colour returns a colour of the present theme.
 * @param {string} name
 */
export function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
}
