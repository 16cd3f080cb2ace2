// Loads the messages that no update has brought: earlier ones, those of a date, and those of a thread.

import { call } from "./api.js";
import { rooms, store } from "./store.js";

/**
 * @typedef {import("./store.js").Message} Message
 * @typedef {import("./store.js").Room} Room
 */

const pageMessages = 50; // as in messages.go; a shorter page is the last one

/** @param {string} action @param {string} id @param {Room} room @param {object} body */
async function load(action, id, room, body) {
  /** @type {Message[]} */
  const messages = await call(action, { room: id, ...body });
  store(room, messages);
  return messages;
}

/** Loads a page of what comes before the shown messages of a room, or of one of its threads. @param {string} id @param {number} root */
export async function loadOlder(id, root) {
  const room = rooms.get(id);
  if (!room) return;
  const span = root ? room.threadSpans.get(root) ?? { from: room.last + 1, to: Infinity } : room.past ?? room.tail;
  if (root) room.threadSpans.set(root, span);
  const page = (await load(root ? "thread" : "history", id, room, { root, seq: span.from })).filter((m) => m.seq !== root);
  span.from = Math.min(span.from, page.length < pageMessages ? 0 : page[0].seq);
}

/**
 * Shows the room up to the end of a page. If that reaches the newest messages, the room is live again.
 * @param {Room} room @param {number} from @param {Message[]} page
 */
function showUpTo(room, from, page) {
  const to = page.length < pageMessages ? Infinity : page[pageMessages - 1].seq;
  room.past = to < room.tail.from ? { from, to } : undefined;
  if (!room.past) room.tail.from = Math.min(room.tail.from, from);
}

/** @param {string} id */
export async function loadNewer(id) {
  const room = rooms.get(id);
  const past = room?.past;
  if (!room || !past) return;
  const page = await load("later", id, room, { seq: past.to });
  if (room.past === past) showUpTo(room, past.from, page);
}

/** Shows a room from a time on, and returns the number of the first message since. @param {string} id @param {Date} time */
export async function jump(id, time) {
  const room = rooms.get(id);
  const page = room ? await load("later", id, room, { time }) : [];
  if (!room || page.length === 0) throw new Error("Nothing has been written here since that day.");
  showUpTo(room, page[0].seq, page);
  return page[0].seq;
}
