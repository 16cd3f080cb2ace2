// Draws the list of rooms and the open room from the store.

import { user } from "./api.js";
import { $, button, element, fill, withLinks } from "./dom.js";
import { describe, members, newest, pending, rooms } from "./store.js";

/**
 * @typedef {import("./store.js").Message} Message
 * @typedef {import("./store.js").Draft} Draft
 * @typedef {{edit: (m: Message) => void, recall: (m: Message) => void}} Handlers
 */

const recalled = "This message was recalled.";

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

/** Draws the user's rooms, the one with the newest message first. @param {string} current */
export function drawRooms(current) {
  const entries = [...rooms].map(([id, room]) => {
    const m = room.messages.get(room.last);
    const preview = m?.recalled ? recalled : `${m?.user ? `${m.user}: ` : ""}${m?.text.slice(0, 100) ?? ""}`;
    return { id, preview, time: m ? Date.parse(m.time) : 0, unread: room.last - room.read, open: id === current };
  }).sort((a, b) => b.time - a.time);
  fill($("rooms"), entries, ({ id, preview, unread, open }) => {
    const link = element("a", "", badge(id), element("span", "name", describe(id).name), element("span", "preview", preview));
    link.href = linkTo(id);
    if (open) link.ariaCurrent = "page";
    if (unread > 0) link.append(element("span", "unread", String(unread)));
    return link;
  });
  const unread = entries.reduce((sum, e) => sum + Math.max(e.unread, 0), 0);
  $("elsewhere").textContent = String(unread);
  $("elsewhere").hidden = unread === 0;
  document.title = `${unread ? `(${unread}) ` : ""}VIPKV chat`;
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

/** @param {{m: Message | Draft, follows: boolean, receipt: string}} item @param {Handlers} handlers */
function row({ m, follows, receipt }, handlers) {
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
  if (receipt) li.append(element("div", "receipt note", receipt));
  if (stored && m.user === user && !stored.recalled) {
    li.tabIndex = 0; // a tap shows the buttons
    li.append(element("div", "actions",
      button("edit quiet", "Edit", () => handlers.edit(stored)), button("recall quiet", "Recall", () => handlers.recall(stored))));
  }
  return li;
}

/** @param {string} id @param {Handlers} handlers */
export function drawRoom(id, handlers) {
  const room = rooms.get(id);
  const { kind, name } = describe(id);
  $("title").textContent = $("name").textContent = titleOf(id);
  $("title").dataset.kind = kind;
  $("scroll").hidden = $("compose").hidden = $("hint").hidden = !room;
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
  fill($("messages"), all.map((m, i) => ({
    m,
    follows: i > 0 && all[i - 1].user === m.user && timeOf(m) - timeOf(all[i - 1]) < 300_000,
    receipt: m === own ? receiptOf(id, own) : "",
  })), (item) => row(item, handlers));
  $("older").hidden = (messages[0]?.seq ?? 0) <= (room?.first ?? 0);
  $("intro").hidden = !$("older").hidden;
  if (atEnd) scroll.scrollTop = scroll.scrollHeight;
}
