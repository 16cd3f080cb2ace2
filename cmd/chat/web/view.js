// Draws the list of rooms and the open room from the store.

import { user } from "./api.js";
import { $, button, element, fill, withLinks } from "./dom.js";
import { alertsOf, countReplies, describe, members, messagesIn, noticesOf, pending, reactionsOf, rooms } from "./store.js";

/**
 * @typedef {import("./store.js").Message} Message
 * @typedef {import("./store.js").Draft} Draft
 * @typedef {{edit: (m: Message) => void, recall: (m: Message) => void,
 *   react: (m: Message, reaction: string, on: boolean) => void}} Handlers
 */

const recalled = "This message was recalled.";
const offered = ["👍", "❤️", "😂", "🎉"];

/** Returns the link to a room, or to one of its threads. @param {string} id */
export const linkTo = (id, root = 0) => `#${new URLSearchParams({ room: id })}${root ? `&thread=${root}` : ""}`;

/** @param {number} n */
const repliesText = (n) => `${n} ${n === 1 ? "reply" : "replies"}`;

/** Reports whether a text mentions the user, by the rules of mentionsIn in mentions.go. @param {string} text */
function mentionsUser(text) {
  const lower = text.toLowerCase();
  return [...lower.matchAll(/(?<![\p{L}\p{M}\p{N}/])@/gu)].some(({ index }) => {
    const rest = lower.slice(index + 1);
    const fits = (/** @type {string} */ name) => rest.startsWith(name.toLowerCase()) && !/^[\p{L}\p{N}]/u.test(rest.slice(name.length));
    return fits(user) && ![...members.keys()].some((name) => name.length > user.length && fits(name));
  });
}

/** @param {string} id */
export function titleOf(id) {
  const { kind, name } = describe(id);
  return kind === "room" ? `# ${name}` : name;
}

/** @param {string} name */
export function avatar(name) {
  const e = element("span", "avatar", [...name][0]?.toUpperCase() ?? "");
  e.style.setProperty("--hue", String([...name].reduce((h, c) => (h * 7 + c.charCodeAt(0) * 137) % 360, 0)));
  e.ariaHidden = "true";
  return e;
}

/** @param {string} id */
function badge(id) {
  const { kind, name } = describe(id);
  if (kind === "direct") return avatar(name);
  if (kind === "room") return element("span", "avatar plain", "#");
  return Object.assign(element("span", "avatar plain lock"), { role: "img", ariaLabel: "Private room" });
}

/** A room's count stops at 100. @param {number} n */
const countText = (n) => n < 100 ? String(n) : "99+";

/** Draws the user's rooms, the one with the newest message first. @param {string} current */
export function drawRooms(current) {
  const entries = [...rooms].map(([id, room]) => {
    const m = room.preview;
    const text = `${m?.user ? `${m.user}: ` : ""}${m?.text.slice(0, 100) ?? "No messages yet"}`;
    const alerts = alertsOf(room);
    const newest = messagesIn(room, room.tail, 0).at(-1)?.seq ?? room.last;
    return { id, name: describe(id).name, preview: noticesOf(room, newest).at(-1) ?? text, order: room.order,
      unread: Math.min(room.badge ?? 0, room.last - room.read), quiet: room.muted, open: id === current,
      mentions: alerts.filter((a) => a.mention).length, replies: alerts.filter((a) => !a.mention).length,
      inThreads: alerts.filter((a) => a.root).length };
  }).sort((a, b) => b.order - a.order);
  fill($("rooms"), entries, ({ id, name, preview, unread, quiet, open, mentions, replies }) => {
    const link = element("a", quiet ? "muted" : "", badge(id), element("span", "name", name), element("span", "preview", preview));
    link.href = linkTo(id);
    if (open) link.ariaCurrent = "page";
    const counts = link.appendChild(element("span", "counts"));
    if (mentions) counts.append(Object.assign(element("span", "alert mention", `@ ${countText(mentions)}`), { title: "Unread mentions" }));
    if (replies) counts.append(Object.assign(element("span", "alert reply", `↳ ${countText(replies)}`), { title: "Unread replies" }));
    if (unread > 0) counts.append(element("span", "unread", countText(unread)));
    return link;
  });
  // A muted room counts only its mentions. Replies are quiet, so they count only for those who follow their thread.
  const unread = entries.reduce((sum, e) => sum + (e.quiet ? e.mentions : Math.max(e.unread, 0) + e.inThreads), 0);
  $("elsewhere").textContent = countText(unread);
  $("elsewhere").hidden = unread === 0;
  document.title = `${unread ? `(${countText(unread)}) ` : ""}VIPKV chat`;
}

/** Says who has read one of the user's messages. @param {string} id @param {Message} m */
function receiptOf(id, m) {
  const readers = [...members].filter(([name, seq]) => name !== user && seq >= m.seq).map(([name]) => name);
  if (readers.length === 0) return "Sent";
  if (describe(id).kind === "direct") return "Read";
  return `Read by ${readers.slice(0, 3).join(", ")}${readers.length > 3 ? ` and ${readers.length - 3} more` : ""}`;
}

/** @param {Message | Draft} m */
const timeOf = (m) => ("time" in m ? Date.parse(m.time) : Date.now());

/**
 * @param {{m: Message | Draft, follows: boolean, receipt: string, reactions: [string, string[]][], marks: Record<string, boolean>,
 *   thread?: {link: string, replies: string, unread: number}}} item
 * @param {Handlers} handlers
 */
function row({ m, follows, receipt, reactions, marks, thread }, handlers) {
  const stored = "seq" in m ? m : null;
  if (stored?.notice) return element("li", marks.found ? "notice found" : "notice", m.text);
  const line = element("div", "line", stored?.recalled ? element("span", "recalled", recalled) : element("span", "text", ...withLinks(m.text)));
  const li = element("li", stored ? "" : "pending", line);
  li.classList.toggle("bot", m.user === "assistant");
  for (const [name, on] of Object.entries({ ...marks, follows })) li.classList.toggle(name, on);
  if (!follows) {
    const date = new Date(timeOf(m));
    const year = date.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
    const time = date.toLocaleString([], { year, month: "short", day: "numeric", hour: "numeric", minute: "2-digit" });
    li.prepend(avatar(m.user ?? ""), element("span", "author", m.user ?? ""), element("span", "note", time));
  }
  if (stored?.edited) line.append(element("span", "note", "(edited)"));
  if (thread?.replies) {
    const link = li.appendChild(Object.assign(element("a", "replies", thread.replies), { href: thread.link }));
    if (thread.unread) link.append(element("span", "alert", `${thread.unread} new`));
  }
  if (!stored || stored.recalled) return li;
  const toggle = (/** @type {string} */ reaction, /** @type {string} */ label) => {
    const users = reactions.find(([r]) => r === reaction)?.[1] ?? [];
    const own = users.includes(user);
    const b = button("react quiet", label, () => handlers.react(stored, reaction, !own));
    return Object.assign(b, { title: users.join(", "), ariaPressed: String(own) });
  };
  if (reactions.length) li.append(element("div", "reactions", ...reactions.map(([r, users]) => toggle(r, `${r} ${users.length}`))));
  if (receipt) li.append(element("div", "receipt note", receipt));
  const actions = element("div", "actions", ...offered.map((r) => toggle(r, r)));
  if (thread) actions.append(button("reply quiet", "Reply", () => { location.hash = thread.link; }));
  if (m.user === user) {
    actions.append(button("edit quiet", "Edit", () => handlers.edit(stored)), button("recall quiet", "Recall", () => handlers.recall(stored)));
  }
  li.tabIndex = 0; // a tap shows the buttons
  li.append(actions);
  return li;
}

/** Links to the threads that have news for the user, whose first messages may be far up. @param {string} id @param {number} open */
function drawAlerts(id, open) {
  const room = rooms.get(id);
  const roots = [...new Set(room?.alerts.map((a) => a.root))].filter((root) => root && root !== open).slice(-3);
  fill($("alerts"), roots.map((root) => {
    const alerts = room?.alerts.filter((a) => a.root === root) ?? [];
    const about = room?.messages.get(root)?.text.replace(/^(.{40}).+/su, "$1…");
    const what = alerts.some((a) => a.mention) ? "You were mentioned" : `${repliesText(alerts.length)} for you`;
    return { href: linkTo(id, root), text: `${what} in ${about ? `the thread “${about}”` : "a thread"}` };
  }), ({ href, text }) => Object.assign(element("a", "", text), { href }));
}

/** Draws a room, or one of its threads. @param {string} id @param {number} root 0: the room @param {Handlers} handlers */
export function drawRoom(id, root, handlers) {
  const room = rooms.get(id);
  const { kind, name } = describe(id);
  $("title").textContent = $("name").textContent = titleOf(id);
  $("title").dataset.kind = kind;
  $("scroll").hidden = $("compose").hidden = $("hint").hidden = $("mute").hidden = !room;
  $("mute").textContent = room?.muted ? "Unmute" : "Mute";
  $("show-jump").hidden = !room || root > 0;
  $("in-thread").hidden = !room || !root;
  $("close-thread").setAttribute("href", linkTo(id));
  const inPast = Boolean(room?.past) && !root;
  $("in-past").hidden = $("newer").hidden = !inPast;
  drawAlerts(id, root);
  $("show-rename").hidden = kind !== "private";
  $("join-room").hidden = kind !== "room";
  $("show-members").hidden = !room || kind === "direct";
  $("show-members").textContent = members.size ? `${members.size} member${members.size > 1 ? "s" : ""}` : "Members";
  $("about").textContent = kind === "room" ? "This is the beginning of the room. Everybody in the workspace can join and read it."
    : kind === "direct" ? `Only you and ${name} can read these messages.`
    : "This room is private. Members see what was sent since they were invited.";

  const scroll = $("scroll");
  const atEnd = scroll.scrollHeight - scroll.scrollTop - scroll.clientHeight < 60;
  const span = (root ? room?.threadSpans.get(root) : room?.past ?? room?.tail) ?? { from: 0, to: 0 };
  const messages = room ? messagesIn(room, span, root) : [];
  const own = root || inPast ? undefined : messages.findLast((m) => m.user === user && !m.recalled);
  const all = [...messages, ...[...pending.values()].filter((m) => m.room === id && m.root === root && !inPast)];
  const counts = room && countReplies(room);
  const threadOf = (/** @type {Message} */ m) => {
    const n = counts?.get(m.seq) ?? 0;
    return { link: linkTo(id, m.root ?? m.seq), unread: room?.alerts.filter((a) => a.root === m.seq).length ?? 0,
      replies: room?.threads.get(m.seq)?.atLeast ? `${n}+ replies` : n ? repliesText(n) : "" };
  };
  const seqOf = (/** @type {Message | Draft} */ m) => ("seq" in m ? m.seq : -1);
  const noticesAfter = (/** @type {Message | Draft} */ m) =>
    room && !root && "seq" in m ? noticesOf(room, m.seq).map((notice, i) => ({ notice, place: [m.seq, i] })) : [];
  fill($("messages"), all.flatMap((m, i) => [{
    m,
    follows: i > 0 && all[i - 1].user === m.user && timeOf(m) - timeOf(all[i - 1]) < 300_000 && noticesAfter(all[i - 1]).length === 0
      && seqOf(all[i - 1]) !== root && seqOf(m) !== room?.found,
    marks: { root: seqOf(m) === root, found: seqOf(m) === room?.found, mentioned: m.user !== user && mentionsUser(m.text) },
    thread: !root && "seq" in m ? threadOf(m) : undefined,
    receipt: own && m === own ? receiptOf(id, own) : "",
    reactions: room && "seq" in m ? reactionsOf(room, m.seq) : [],
  }, ...noticesAfter(m)]), (item) => ("notice" in item ? element("li", "notice", item.notice) : row(item, handlers)));
  $("older").hidden = span.from <= Math.max(room?.first ?? 0, root + 1);
  $("intro").hidden = !$("older").hidden || root > 0;
  if (atEnd && !inPast) scroll.scrollTop = scroll.scrollHeight;
}
