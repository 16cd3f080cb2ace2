// Signs the user in, follows the server's events, and sends what the user writes.

import { call, follow, tenant, user } from "./api.js";
import { confirmThen, drawMembers, join, wireDialogs } from "./dialogs.js";
import { $, complain, field } from "./dom.js";
import { jump, loadNewer, loadOlder } from "./history.js";
import { apply, general, members, messagesIn, pending, rooms, state } from "./store.js";
import { drawTour } from "./tour.js";
import { resetTyping, showTyping, tellTyping } from "./typing.js";
import { drawRoom, drawRooms, linkTo, titleOf } from "./view.js";

/** @type {{tenants: string[], assistant: boolean, nodePid: number}} */
const setup = await (await fetch("api/setup")).json();
const input = field("text");

/** @type {Map<string, string>} What was typed in other rooms and threads and not sent, by their links. */
const unsent = new Map();
let sending = Promise.resolve(); // ends when all pending messages are sent
let current = ""; // the open room
let root = 0; // the first message of the open thread, or 0
let loading = false; // earlier messages are being loaded
let editing = 0; // the number of the message that is being edited
let synced = false; // the inbox was read since the room was opened
let connection = new AbortController();

/** @type {import("./view.js").Handlers} */
const handlers = {
  edit(m) {
    if (!editing) unsent.set(linkTo(current, root), input.value);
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
  drawRoom(current, root, handlers);
  drawMembers(current);
  input.placeholder = root ? "Reply in the thread" : `Message ${titleOf(current)}`;
  $("outside").hidden = Boolean(room) || !synced;
  // On a phone, the list of rooms hides the open room.
  if (room && !document.hidden && $("scroll").offsetParent) markRead(room);
  drawRooms(current);
  // A thread is loaded when it opens. So is a room whose newest messages are all replies.
  if (room && (root ? !room.threadSpans.has(root) : !room.past && !$("older").hidden && messagesIn(room, room.tail, 0).length === 0)) showOlder();
}

/** Marks what is shown as read: the open thread, or else the room. @param {import("./store.js").Room} room */
function markRead(room) {
  const seq = room.alerts.findLast((a) => a.root === root)?.seq;
  if (root && seq && room.messages.has(seq)) {
    room.alerts = room.alerts.filter((a) => a.root !== root);
    call("read-thread", { room: current, root, seq }).catch(complain);
  } else if (!root && !room.past && room.last > room.read) {
    room.read = room.last;
    call("read", { room: current, seq: room.last }).catch(complain);
  }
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
    : `Enter sends, Shift+Enter starts a line. @name notifies somebody, and @assistant ${setup.assistant ? "answers" : "says how to connect a model"}.`;
}

const resumeDraft = () => compose(0, unsent.get(linkTo(current, root)) ?? "");

/** Opens the room or thread that the address names. Without one, a phone shows the list of rooms, and a desktop also general. */
function navigate() {
  const address = new URLSearchParams(location.hash.slice(1));
  const named = address.get("room");
  const thread = Number(address.get("thread")?.match(/^\d{1,15}$/)?.[0] ?? 0);
  const room = named && !named.includes("/") ? `room/${named}` : named || general;
  $("app").classList.toggle("in-room", Boolean(named));
  const otherRoom = room !== current;
  if (otherRoom || thread !== root) {
    if (!editing) unsent.set(linkTo(current, root), input.value);
    if (otherRoom) leavePast();
    [current, root] = [room, thread];
    resumeDraft();
  }
  if (otherRoom) {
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
  const draft = { room: current, root, id: crypto.randomUUID(), user, text: input.value.trim() };
  if (!draft.text) return;
  const refused = (/** @type {Error} */ error) => {
    pending.delete(draft.id);
    const place = linkTo(draft.room, draft.root);
    if (place === linkTo(current, root)) input.value ||= draft.text;
    else unsent.set(place, unsent.get(place) || draft.text);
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
    if (!root) leavePast();
    draw();
    scrollToEnd();
  }
  input.focus();
}

async function showOlder() {
  if (loading) return;
  loading = true;
  try {
    await loadOlder(current, root);
  } catch (error) {
    complain(/** @type {Error} */ (error));
    return;
  } finally {
    loading = false;
  }
  const fromEnd = $("scroll").scrollHeight - $("scroll").scrollTop;
  draw();
  $("scroll").scrollTop = $("scroll").scrollHeight - fromEnd;
}

/** Draws without following the newest message. */
function drawInPlace() {
  const top = $("scroll").scrollTop;
  draw();
  $("scroll").scrollTop = top;
}

/** @param {Date} time */
async function jumpTo(time) {
  const room = rooms.get(current);
  if (room) room.found = await jump(current, time);
  draw();
  $("messages").querySelector(".found")?.scrollIntoView();
}

/** Ends what a jump to a date has begun. */
function leavePast() {
  const room = rooms.get(current);
  if (room) room.past = room.found = undefined;
}

function start() {
  $("app").hidden = false;
  $("rooms").after($("tour"));
  drawTour(setup.nodePid);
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
  $("mute").onclick = () => call("mute", { room: current, on: !rooms.get(current)?.muted }).catch(complain);
  $("older").onclick = showOlder;
  $("newer").onclick = () => loadNewer(current).then(drawInPlace, complain);
  $("newest").onclick = () => {
    leavePast();
    draw();
    scrollToEnd();
  };
  $("join-room").onclick = () => join(current);
  wireDialogs(() => current, jumpTo);
  navigate();
}

function askForName() {
  $("tenant").append(...setup.tenants.map((name) => new Option(name, name, false, name === tenant)));
  drawTour(setup.nodePid);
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
