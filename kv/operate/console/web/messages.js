/** @import {Message, View} from "./types.js" */
import { choices, el, fill, link } from "./dom.js";
import { formatTime } from "./format.js";

/** @param {Message} m */
function drawMessage(m) {
  const letters = [...m.sender];
  const avatar = el("span", "avatar", letters[0]?.toUpperCase() ?? "#");
  const hash = [...(m.user ?? m.sender)].reduce((sum, letter) => (sum * 31 + (letter.codePointAt(0) ?? 0)) % 9, 0);
  avatar.style.setProperty("--tone", `var(--line${m.sender ? hash : 9})`);
  const about = [m.user, formatTime(m.timeMs), m.mark, m.quiet && "quiet"].filter(Boolean).join(" · ");
  return el("div", "message", avatar, el("div", "",
    el("div", "about", ...(m.sender ? [el("b", "", m.sender)] : []), el("span", "", about), link(m.link, "", `#${m.seq}`)),
    el("p", m.raw ? "raw" : "", m.lines.join("\n")),
    el("div", "parts", ...choices(m.replies && [m.replies]), ...choices(m.labels),
      ...(m.annotations ?? []).map((text) => el("span", "", text)))));
}

/**
 * messagesView draws records, the newest last. It follows new ones unless the reader has scrolled up.
 * @param {HTMLElement} root
 * @returns {View}
 */
export function messagesView(root) {
  return {
    update({ messages = [] }) {
      const follows = root.scrollHeight - root.scrollTop - root.clientHeight < 40;
      fill(root, messages.map(drawMessage));
      root.hidden = false; // or it has no height
      if (follows) root.scrollTop = root.scrollHeight;
      return messages.length > 0;
    },
  };
}
