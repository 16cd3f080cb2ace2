// Signs the user in, follows the server's events, and sends what the user writes.

import { call, follow, tenant, user } from "./api.js";
import { confirmThen, drawMembers, join, wireDialogs } from "./dialogs.js";
import { $, complain, field } from "./dom.js";
import { apply, general, members, muted, newest, pending, rooms, state, store } from "./store.js";
import { resetTyping, showTyping, tellTyping } from "./typing.js";
import { drawRoom, drawRooms, titleOf } from "./view.js";

/** @type {{tenants: string[], assistant: boolean}} */
const setup = await (await fetch("api/setup")).json();
const input = field("text");

/** @type {Map<string, string>} What was typed in other rooms and not sent. */
const unsent = new Map();
let sending = Promise.resolve(); // ends when all pending messages are sent
let current = ""; // the open room
let editing = 0; // the number of the message that is being edited
let synced = false; // the inbox was read since the room was opened
let connection = new AbortController();

/** @type {import("./view.js").Handlers} */
const handlers = {
  edit(m) {
    if (!editing) unsent.set(current, input.value);
    compose(m.seq, m.text);
    input.focus();
  },
  react({ seq }, text, on) {
    call("react", { room: current, seq, text, on }).catch(complain);
  },
  recall({ seq }) {
    const room = current;
    confirmThen("Recall this message?", "Its text is removed for everybody, for good.", "Recall", () => call("recall", { room, seq }));
  },
};

function draw() {
  const room = rooms.get(current);
  drawRoom(current, handlers);
  drawMembers(current);
  input.placeholder = `Message ${titleOf(current)}`;
  $("outside").hidden = Boolean(room) || !synced;
  // On a phone, the list of rooms hides the open room.
  if (room && room.last > room.read && !document.hidden && $("scroll").offsetParent) {
    room.read = room.last;
    call("read", { room: current, seq: room.last }).catch(complain);
  }
  drawRooms(current);
}

function scrollToEnd() {
  $("scroll").scrollTop = $("scroll").scrollHeight;
}

/** @param {import("./store.js").Event | null} event null: the connection is lost */
function receive(event) {
  if (event?.error) complain(new Error(event.error));
  if (!event || event.token) {
    synced = $("offline").hidden = Boolean(event);
    $("state").textContent = synced ? "Live" : "Reconnecting";
    $("state").classList.toggle("live", synced);
  }
  if (event?.typing) showTyping(event.typing, true);
  for (const u of event?.updates ?? []) {
    if (u.room === current && !u.reset) for (const m of u.messages) showTyping(m.user ?? "", false);
  }
  if (event) apply(event);
  draw();
}

/** Prepares the input for the edit of a message, or with 0 for a new one. @param {number} seq @param {string} text */
function compose(seq, text) {
  editing = seq;
  input.value = text;
  $("send").textContent = seq ? "Save" : "Send";
  $("cancel").hidden = !seq;
  $("hint").textContent = seq ? "Editing. Escape cancels."
    : `Enter sends, Shift+Enter starts a line.${setup.assistant ? " Mention @assistant to ask it." : ""}`;
}

const resumeDraft = () => compose(0, unsent.get(current) ?? "");

/** Opens the room that the address names. Without one, a phone shows the list of rooms, and a desktop also general. */
function navigate() {
  const named = new URLSearchParams(location.hash.slice(1)).get("room");
  const room = named && !named.includes("/") ? `room/${named}` : named || general;
  $("app").classList.toggle("in-room", Boolean(named));
  if (room !== current) {
    if (!editing) unsent.set(current, input.value);
    current = room;
    resumeDraft();
    resetTyping();
    members.clear();
    synced = false;
    connection.abort();
    connection = new AbortController();
    follow(() => ({ room, state }), connection.signal, receive);
  }
  draw();
  scrollToEnd();
  if (matchMedia("(hover: hover)").matches) input.focus(); // on a phone, the keyboard would cover the messages
}

/** @param {SubmitEvent} event */
function submit(event) {
  event.preventDefault();
  const draft = { room: current, id: crypto.randomUUID(), user, text: input.value.trim() };
  if (!draft.text) return;
  const refused = (/** @type {Error} */ error) => {
    pending.delete(draft.id);
    if (current === draft.room) input.value ||= draft.text;
    else unsent.set(draft.room, unsent.get(draft.room) || draft.text);
    complain(error);
    draw();
  };
  if (editing) {
    call("edit", { ...draft, seq: editing }).catch(refused);
    resumeDraft();
  } else {
    pending.set(draft.id, draft);
    sending = sending.then(() => call("send", draft)).then(() => {}, refused); // one at a time, so that they keep their order
    compose(0, "");
    draw();
    scrollToEnd();
  }
  input.focus();
}

async function loadOlder() {
  const room = rooms.get(current);
  if (!room) return;
  store(room, await call("history", { room: current, seq: newest(room)[0]?.seq }));
  const fromEnd = $("scroll").scrollHeight - $("scroll").scrollTop;
  draw();
  $("scroll").scrollTop = $("scroll").scrollHeight - fromEnd;
}

function start() {
  $("app").hidden = false;
  $("workspace").textContent = tenant;
  $("me").textContent = user;
  document.onvisibilitychange = window.onresize = draw;
  window.onhashchange = navigate;
  $("compose").onsubmit = submit;
  $("cancel").onclick = resumeDraft;
  input.onkeydown = (event) => {
    if (event.key === "Escape" && editing) resumeDraft();
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    $("send").click();
  };
  input.oninput = () => { if (input.value && !editing) tellTyping(current); };
  $("mute").onclick = () => call("mute", { room: current, on: !muted.has(current) }).catch(complain);
  $("older").onclick = () => loadOlder().catch(complain);
  $("join-room").onclick = () => join(current);
  wireDialogs(() => current);
  navigate();
}

function askForName() {
  $("tenant").append(...setup.tenants.map((name) => new Option(name)));
  $("join").hidden = false;
  $("user").focus();
}

if (user) {
  call("enter", {}).then(start, (error) => { // the server checks the names
    complain(error);
    askForName();
  });
} else {
  askForName();
}
