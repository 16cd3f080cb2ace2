// The dialogs that find, make, enter and leave rooms.

import { call, user } from "./api.js";
import { $, button, complain, element, field, fill } from "./dom.js";
import { describe, general, members, rooms } from "./store.js";
import { avatar, linkTo, titleOf } from "./view.js";

/** @param {string} id */
const dialog = (id) => /** @type {HTMLDialogElement} */ ($(id));

/** Closes all dialogs and opens a room. @param {string} id */
function go(id) {
  for (const d of document.querySelectorAll("dialog")) d.close();
  location.hash = linkTo(id);
}

/** @param {string} id */
export const join = (id) => call("join", { room: id }).then(() => go(id), complain);

/** @param {string} name */
const message = (name) => call("direct", { name }).then(go);

/**
 * Asks before a step that cannot be undone.
 * @param {string} question @param {string} consequence @param {string} verb @param {() => Promise<unknown>} step
 */
export function confirmThen(question, consequence, verb, step) {
  $("question").textContent = question;
  $("consequence").textContent = consequence;
  $("yes").textContent = verb;
  $("yes").onclick = () => { step().catch(complain); };
  dialog("confirm").showModal();
}

/**
 * Lets the button show-ID open the dialog ID, and calls submit for its form.
 * @param {string} id @param {() => Promise<unknown>} submit
 */
function wire(id, submit) {
  const form = /** @type {HTMLFormElement} */ ($(id).querySelector("form"));
  $(`show-${id}`).onclick = () => {
    const authors = [...rooms.values()].flatMap((room) => [...room.messages.values()].map((m) => m.user ?? "?"));
    const people = new Set([...members.keys(), ...authors].filter((name) => ![user, "assistant", "?"].includes(name)));
    fill($("people"), [...people].sort(), (name) => new Option(name));
    form.reset();
    dialog(id).showModal();
  };
  let busy = false; // a second click must not make a second room
  form.onsubmit = (event) => {
    if (event.submitter?.hasAttribute("formmethod")) return; // it closes the dialog
    event.preventDefault();
    if (busy) return;
    busy = true;
    $("error").togglePopover(false); // it was about the last attempt
    submit().then(() => form.reset(), complain).finally(() => { busy = false; });
  };
}

async function search() {
  const name = field("search").value;
  /** @type {{rooms: {room: string, members: number}[], more: boolean}} */
  const found = await call("browse", { name: name.trim() });
  if (name !== field("search").value) return; // a later search is under way
  fill($("directory"), found.rooms.map((r) => ({ ...r, joined: rooms.has(r.room) })), ({ room, members, joined }) =>
    element("li", "", element("span", "name", titleOf(room)), element("span", "note", `${members} member${members === 1 ? "" : "s"}`),
      button(joined ? "quiet" : "", joined ? "Open" : "Join", () => join(room))));
  $("directory-note").textContent = found.more ? "There are more. Type the beginning of a name."
    : found.rooms.length ? "" : "No public room has such a name.";
}

/** @param {string} current */
export function drawMembers(current) {
  $("leave").hidden = current === general;
  field("new-title").placeholder = titleOf(current);
  fill($("member-list"), [...members.keys()].sort(), (name) => element("li", "", avatar(name), element("span", "name", name),
    name === user ? element("span", "note", "you") : button("quiet", "Message", () => message(name).catch(complain))));
}

/** @param {() => string} current returns the open room @param {(time: Date) => Promise<void>} jumpTo */
export function wireDialogs(current, jumpTo) {
  wire("jump", () => jumpTo(new Date(`${field("day").value}T00:00`)).then(() => dialog("jump").close())); // midnight where the user is
  wire("create", () => call(field("private").checked ? "create-private" : "create",
    { name: field("new-room").value.trim(), id: crypto.randomUUID() }).then(go));
  wire("direct", () => message(field("other").value.trim()));
  wire("members", () => call("invite", { room: current(), name: field("guest").value.trim() }));
  wire("rename", () => call("rename", { room: current(), name: field("new-title").value.trim() }).then(() => go(current())));
  $("search").oninput = () => search().catch(complain);
  $("show-browse").onclick = () => {
    field("search").value = "";
    dialog("browse").showModal();
    search().catch(complain);
  };
  $("leave").onclick = () => {
    const room = current();
    const leave = () => call("leave", { room }).then(() => {
      dialog("members").close();
      location.hash = "list";
    });
    if (describe(room).kind === "room") leave().catch(complain);
    else confirmThen(`Leave ${titleOf(room)}?`, "You will lose access to its messages, even if you are invited again.", "Leave", leave);
  };
}
