// Tells the server that the user is typing, and shows who else is.

import { callOnce } from "./api.js";
import { $ } from "./dom.js";

const shownMs = 5000; // typingTime in typing.go
const repeatMs = 3000;

/** @type {Map<string, number>} The timer of each user who is typing in the open room. */
const typists = new Map();
let toldAt = -Infinity;

/** @param {string} room */
export function tellTyping(room) {
  if (performance.now() - toldAt < repeatMs) return;
  toldAt = performance.now();
  callOnce("typing", { room });
}

/** @param {string} name @param {boolean} isTyping */
export function showTyping(name, isTyping) {
  clearTimeout(typists.get(name));
  if (isTyping) typists.set(name, setTimeout(() => showTyping(name, false), shownMs));
  else typists.delete(name);
  const who = typists.size > 2 ? "Several people" : [...typists.keys()].join(" and ");
  $("typing").textContent = who && `${who} ${typists.size > 1 ? "are" : "is"} typing…`;
}

/** Forgets the room that was open. */
export function resetTyping() {
  for (const name of typists.keys()) showTyping(name, false);
  toldAt = -Infinity;
}
