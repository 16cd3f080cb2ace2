// The page's copy of its user's rooms. events.go sends what changes it.

import { user } from "./api.js";

/**
 * @typedef {{room: string, id: string, user: string, text: string}} Draft
 * @typedef {{seq: number, id: string, version: string, time: string, user?: string, text: string,
 *   notice?: boolean, edited: boolean, recalled: boolean}} Message
 * @typedef {{first: number, last: number, read: number, messages: Map<number, Message>}} Room
 * @typedef {{room: string, left: boolean, reset: boolean, first: number, last: number, unread: number,
 *   messages: Message[], position: object}} Update
 * @typedef {{updates?: Update[], token?: string, members?: Record<string, number>, cursors?: Record<string, number>,
 *   error?: string}} Event
 */

export const general = "room/general";
/** @type {Map<string, Room>} By the name of the stream. */
export const rooms = new Map();
/** @type {Map<string, Draft>} Messages that were typed and have not come back yet, by id. */
export const pending = new Map();
/** @type {Map<string, number>} The members of the open room, with their read cursors. */
export const members = new Map();
/** @type {{token?: string, conversations: Record<string, object>}} How far the copy has got. Only the server reads it. */
export const state = { conversations: {} };

/** @param {Event} event */
export function apply(event) {
  if (event.error) {
    rooms.clear();
    Object.assign(state, { token: undefined, conversations: {} });
  }
  for (const update of event.updates ?? []) applyUpdate(update);
  if (event.token) state.token = event.token;
  if (event.members) members.clear();
  for (const [name, seq] of Object.entries(event.members ?? {})) members.set(name, seq);
  for (const [name, seq] of Object.entries(event.cursors ?? {})) {
    if (seq > (members.get(name) ?? seq)) members.set(name, seq);
  }
}

/** @param {Update} u */
function applyUpdate(u) {
  if (u.left || u.reset) {
    rooms.delete(u.room);
    delete state.conversations[u.room];
  }
  if (u.left) return;
  const room = rooms.get(u.room) ?? { first: 0, last: 0, read: 0, messages: new Map() };
  if (u.first > room.first) {
    for (const seq of room.messages.keys()) if (seq < u.first) room.messages.delete(seq);
  }
  rooms.set(u.room, Object.assign(room, { first: u.first, last: u.last, read: Math.max(room.read, u.last - u.unread) }));
  store(room, u.messages);
  state.conversations[u.room] = u.position;
}

/**
 * Takes in messages from an update or the history. A message may come from both, in either order: its number gives its
 * place, and the greater version wins.
 * @param {Room} room @param {Message[]} messages
 */
export function store(room, messages) {
  for (const m of messages) {
    if (BigInt(m.version) > BigInt(room.messages.get(m.seq)?.version ?? 0)) room.messages.set(m.seq, m);
    if (m.user === user) pending.delete(m.id);
  }
}

/** Returns a room's newest messages, back to the first that is not loaded. @param {Room} room */
export function newest(room) {
  const list = [];
  for (let m = room.messages.get(room.last); m; m = room.messages.get(m.seq - 1)) list.push(m);
  return list.reverse();
}

/** Reads the name of a room's stream; see rooms.go. @param {string} id */
export function describe(id) {
  const [kind = "", a = "", b = ""] = id.split("/");
  return { kind, name: kind === "direct" && a === user ? b : a };
}
