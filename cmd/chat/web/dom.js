// How the page makes elements. Nothing here parses markup, so no text of a user can become any.

/** @param {string} id */
export const $ = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/** @param {string} id */
export const field = (id) => /** @type {HTMLInputElement} */ ($(id));

/**
 * Makes an element. Strings become text.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {string} className @param {(Node | string)[]} children
 */
export function element(tag, className, ...children) {
  const e = document.createElement(tag);
  e.className = className;
  e.append(...children);
  return e;
}

/** @param {string} className @param {string} label @param {() => void} onclick */
export const button = (className, label, onclick) => Object.assign(element("button", className, label), { type: "button", onclick });

/** @type {WeakMap<Element, string>} */
const keys = new WeakMap();

/**
 * Gives a parent one child for each item. The child of an unchanged item stays, with its focus and its selected text.
 * @template Item @param {HTMLElement} parent @param {Item[]} items @param {(item: Item) => HTMLElement} make
 */
export function fill(parent, items, make) {
  const wanted = new Map(items.map((item) => [JSON.stringify(item), item]));
  const kept = new Map();
  for (const child of [...parent.children]) {
    if (wanted.has(keys.get(child) ?? "")) kept.set(keys.get(child), child);
    else child.remove();
  }
  let next = parent.firstElementChild;
  for (const [key, item] of wanted) {
    const child = kept.get(key) ?? make(item);
    keys.set(child, key);
    if (child === next) next = child.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

/**
 * Splits a text into strings and links. Only http and https make a link, and its label is its address. An address with a
 * user name stays text, because https://bank.example@other.example misleads.
 * @param {string} text
 */
export function withLinks(text) {
  return text.split(/(\bhttps?:\/\/[^\s<>"`\p{C}，。、；！？）」]+)/iu).flatMap((part, i) => {
    const address = i % 2 ? trimPunctuation(part) : "";
    const url = URL.canParse(address) ? new URL(address) : null;
    if (!url || url.username || url.password) return [part];
    const link = Object.assign(element("a", "", address), { href: url.href, target: "_blank", rel: "noopener noreferrer" });
    return [link, part.slice(address.length)];
  });
}

/** Removes what belongs to the sentence around an address: its last marks, and brackets it has not opened. @param {string} address */
function trimPunctuation(address) {
  let unopened = address.split(/[)\]]/).length - address.split(/[([]/).length;
  let end = address.length;
  while (".,;:!?'*".includes(address[end - 1]) || (")]".includes(address[end - 1]) && unopened-- > 0)) end--;
  return address.slice(0, end);
}

let errorTimer = 0;

/** Shows an error for a while, above any dialog. @param {Error} error */
export function complain(error) {
  $("error").textContent = error.message;
  $("error").togglePopover(false);
  $("error").togglePopover(true);
  clearTimeout(errorTimer);
  errorTimer = setTimeout(() => $("error").togglePopover(false), 6000);
}
