// The page's copy of its user's rooms. events.go sends what changes it.

import { user } from "./api.js";

/**
 * @typedef {{room: string, root: number, id: string, user: string, text: string}} Draft
 * @typedef {{seq: number, id: string, version: string, time: string, user?: string, text: string,
 *   notice?: boolean, edited: boolean, recalled: boolean, annotations?: Annotation[],
 *   root?: number, quiet?: boolean, sentVersion: string, thread?: Thread}} Message
 * @typedef {{root: number, replies: number, atLeast?: boolean, version: string}} Thread
 * @typedef {{seq: number, root: number, mention: boolean}} Alert an unread mention, or a reply in a thread of the user
 * @typedef {{from: number, to: number}} Span numbers between which the page has all messages of a room, or of a thread
 * @typedef {{seq: number, user: string, items?: string[]}} Annotation
 * @typedef {{whole: boolean, byUser: Map<string, string[]>}} AnnotationSet whole: updates have brought all of it
 * @typedef {{first: number, last: number, read: number, title: string, order: number, messages: Map<number, Message>,
 *   annotations: Map<number, AnnotationSet>, badge?: number, preview?: Message, muted?: boolean, alerts: Alert[],
 *   threads: Map<number, Thread>, tail: Span, past?: Span, found?: number, threadSpans: Map<number, Span>}} Room
 *   After a jump to a date, found is its first message, and the room shows past instead of tail.
 * @typedef {{room: string, left: boolean, reset: boolean, first: number, last: number, unread: number,
 *   messages: Message[], position: object, title: string, order: number, cleared?: number[], annotations?: Annotation[],
 *   threads?: Thread[], muted: boolean, alerts?: Alert[], hidden?: [number, number][], badge: number, preview?: Message}} Update
 * @typedef {{updates?: Update[], token?: string, members?: Record<string, number>, cursors?: Record<string, number>,
 *   typing?: string, error?: string}} Event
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
  state.conversations[u.room] = u.position;
  if (u.room.startsWith("self/")) return;
  /** @type {Room} */
  const room = rooms.get(u.room) ?? { first: 0, last: 0, read: 0, title: "", order: 0, messages: new Map(), annotations: new Map(),
    alerts: [], threads: new Map(), threadSpans: new Map(), tail: { from: u.messages[0]?.seq ?? u.last + 1, to: Infinity } };
  if (u.first > room.first) {
    for (const bySeq of [room.messages, room.annotations]) for (const seq of bySeq.keys()) if (seq < u.first) bySeq.delete(seq);
  }
  rooms.set(u.room, Object.assign(room, { first: u.first, last: u.last, title: u.title, order: u.order, badge: u.badge, preview: u.preview,
    read: Math.max(room.read, u.last - u.unread), muted: u.muted, alerts: u.alerts ?? [] }));
  store(room, u.messages);
  for (const t of u.threads ?? []) storeThread(room, t);
  for (const seq of u.hidden ? room.messages.keys() : []) {
    if (u.hidden?.some(([first, last]) => first <= seq && seq <= last)) room.messages.delete(seq);
  }
  for (const seq of u.cleared ?? []) room.annotations.set(seq, { whole: true, byUser: new Map() });
  for (const a of u.annotations ?? []) annotationsOf(room, a.seq).byUser.set(a.user, a.items ?? []);
}

/** @param {Room} room @param {number} seq */
function annotationsOf(room, seq) {
  const set = room.annotations.get(seq) ?? { whole: false, byUser: new Map() };
  room.annotations.set(seq, set);
  return set;
}

/** Returns what has happened after a message. @param {Room} room @param {number} seq */
export const noticesOf = (room, seq) => room.annotations.get(seq)?.byUser.get("") ?? [];

/** Returns each reaction to a message with its users. @param {Room} room @param {number} seq */
export function reactionsOf(room, seq) {
  /** @type {Map<string, string[]>} */
  const users = new Map();
  for (const [name, items] of room.annotations.get(seq)?.byUser ?? []) {
    for (const item of name ? new Set(items) : []) users.set(item, [...(users.get(item) ?? []), name]);
  }
  return [...users].sort(([a], [b]) => a.localeCompare(b));
}

/**
 * Takes in messages from an update or the history. A message may come from both, in either order: its number gives its
 * place, and the greater version wins. Of annotations, the history only adds those that no update has set or deleted.
 * @param {Room} room @param {Message[]} messages
 */
export function store(room, messages) {
  for (const m of messages) {
    if (BigInt(m.version) > BigInt(room.messages.get(m.seq)?.version ?? 0)) room.messages.set(m.seq, m);
    if (m.thread) storeThread(room, m.thread);
    if (m.user === user) pending.delete(m.id);
    for (const a of m.annotations ?? []) {
      const { whole, byUser } = annotationsOf(room, m.seq);
      if (!whole && !byUser.has(a.user)) byUser.set(a.user, a.items ?? []);
    }
  }
}

/** @param {Room} room @param {Thread} t */
function storeThread(room, t) {
  if (BigInt(t.version) >= BigInt(room.threads.get(t.root)?.version ?? 0)) room.threads.set(t.root, t);
}

/** Returns the number of replies by root: those that the cluster has counted, and those that have arrived since. @param {Room} room */
export function countReplies(room) {
  const counts = new Map([...room.threads].map(([root, t]) => [root, t.replies]));
  for (const { root, recalled, sentVersion } of room.messages.values()) {
    if (root && !recalled && BigInt(sentVersion) > BigInt(room.threads.get(root)?.version ?? 0)) counts.set(root, (counts.get(root) ?? 0) + 1);
  }
  return counts;
}

/** Returns the messages in a span: those of a thread, or with the root 0 those of the room. @param {Room} room @param {Span} span @param {number} root */
export const messagesIn = (room, { from, to }, root) => [...room.messages.values()]
  .filter((m) => m.seq === root || (from <= m.seq && m.seq <= to && (root ? m.root === root : !(m.root && m.quiet))))
  .sort((a, b) => a.seq - b.seq);

/** Returns a room's alerts, without those that the page has just marked as read. @param {Room} room */
export const alertsOf = (room) => room.alerts.filter((a) => a.root || a.seq > room.read);

/** Returns a room's kind and title; see rooms.go. @param {string} id */
export function describe(id) {
  const [kind = "", a = "", b = ""] = id.split("/");
  const named = kind !== "room" && !b ? "Private conversation" : kind === "direct" && a === user ? b : a;
  return { kind, name: rooms.get(id)?.title || named };
}
