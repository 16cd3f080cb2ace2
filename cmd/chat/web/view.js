// Draws the list of rooms and the open room from the store.

import { user } from "./api.js";
import { $, button, element, fill, withLinks } from "./dom.js";
import { describe, members, muted, newest, noticesOf, pending, reactionsOf, rooms } from "./store.js";

/**
 * @typedef {import("./store.js").Message} Message
 * @typedef {import("./store.js").Draft} Draft
 * @typedef {{edit: (m: Message) => void, recall: (m: Message) => void,
 *   react: (m: Message, reaction: string, on: boolean) => void}} Handlers
 */

const recalled = "This message was recalled.";
const offered = ["👍", "❤️", "😂", "🎉"];

/** @param {string} id */
export const linkTo = (id) => `#${new URLSearchParams({ room: id })}`;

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
    return { id, name: describe(id).name, preview: noticesOf(room, room.last).at(-1) ?? text, order: room.order,
      unread: Math.min(room.badge ?? 0, room.last - room.read), quiet: muted.has(id), open: id === current };
  }).sort((a, b) => b.order - a.order);
  fill($("rooms"), entries, ({ id, name, preview, unread, quiet, open }) => {
    const link = element("a", quiet ? "muted" : "", badge(id), element("span", "name", name), element("span", "preview", preview));
    link.href = linkTo(id);
    if (open) link.ariaCurrent = "page";
    if (unread > 0) link.append(element("span", "unread", countText(unread)));
    return link;
  });
  const unread = entries.reduce((sum, e) => sum + (e.quiet ? 0 : Math.max(e.unread, 0)), 0);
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

/** @param {{m: Message | Draft, follows: boolean, receipt: string, reactions: [string, string[]][]}} item @param {Handlers} handlers */
function row({ m, follows, receipt, reactions }, handlers) {
  const stored = "seq" in m ? m : null;
  if (stored?.notice) return element("li", "notice", m.text);
  const line = element("div", "line", stored?.recalled ? element("span", "recalled", recalled) : element("span", "text", ...withLinks(m.text)));
  const li = element("li", stored ? "" : "pending", line);
  li.classList.toggle("bot", m.user === "assistant");
  li.classList.toggle("follows", follows);
  if (!follows) {
    const time = new Date(timeOf(m)).toLocaleString([], { month: "short", day: "numeric", hour: "numeric", minute: "2-digit" });
    li.prepend(avatar(m.user ?? ""), element("span", "author", m.user ?? ""), element("span", "note", time));
  }
  if (stored?.edited) line.append(element("span", "note", "(edited)"));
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
  if (m.user === user) {
    actions.append(button("edit quiet", "Edit", () => handlers.edit(stored)), button("recall quiet", "Recall", () => handlers.recall(stored)));
  }
  li.tabIndex = 0; // a tap shows the buttons
  li.append(actions);
  return li;
}

/** @param {string} id @param {Handlers} handlers */
export function drawRoom(id, handlers) {
  const room = rooms.get(id);
  const { kind, name } = describe(id);
  $("title").textContent = $("name").textContent = titleOf(id);
  $("title").dataset.kind = kind;
  $("scroll").hidden = $("compose").hidden = $("hint").hidden = $("mute").hidden = !room;
  $("mute").textContent = muted.has(id) ? "Unmute" : "Mute";
  $("show-rename").hidden = kind !== "private";
  $("join-room").hidden = kind !== "room";
  $("show-members").hidden = !room || kind === "direct";
  $("show-members").textContent = members.size ? `${members.size} member${members.size > 1 ? "s" : ""}` : "Members";
  $("about").textContent = kind === "room" ? "This is the beginning of the room. Everybody in the workspace can join and read it."
    : kind === "direct" ? `Only you and ${name} can read these messages.`
    : "This room is private. Members see what was sent since they were invited.";

  const scroll = $("scroll");
  const atEnd = scroll.scrollHeight - scroll.scrollTop - scroll.clientHeight < 60;
  const messages = room ? newest(room) : [];
  const own = messages.findLast((m) => m.user === user && !m.recalled);
  const all = [...messages, ...[...pending.values()].filter((m) => m.room === id)];
  const noticesAfter = (/** @type {Message | Draft} */ m) =>
    room && "seq" in m ? noticesOf(room, m.seq).map((notice, i) => ({ notice, place: [m.seq, i] })) : [];
  fill($("messages"), all.flatMap((m, i) => [{
    m,
    follows: i > 0 && all[i - 1].user === m.user && timeOf(m) - timeOf(all[i - 1]) < 300_000 && noticesAfter(all[i - 1]).length === 0,
    receipt: m === own ? receiptOf(id, own) : "",
    reactions: room && "seq" in m ? reactionsOf(room, m.seq) : [],
  }, ...noticesAfter(m)]), (item) => ("notice" in item ? element("li", "notice", item.notice) : row(item, handlers)));
  $("older").hidden = (messages[0]?.seq ?? 0) <= (room?.first ?? 0);
  $("intro").hidden = !$("older").hidden;
  if (atEnd) scroll.scrollTop = scroll.scrollHeight;
}
