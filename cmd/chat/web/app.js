/**
 * @typedef {{room: string, id: string, user: string, text: string}} Draft
 * @typedef {Draft & {seq: number, version: string, time: string, edited: boolean}} Message
 * @typedef {{last: number, read: number, messages: Map<number, Message>}} Room
 */

/** @param {string} id */
const $ = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const input = /** @type {HTMLTextAreaElement} */ ($("text"));
const query = new URLSearchParams(location.search);
const tenant = query.get("tenant") ?? "";
const user = query.get("user")?.trim() ?? "";
const api = `api/${encodeURIComponent(tenant)}`;
/** @type {{tenants: string[], assistant: boolean}} */
const setup = await (await fetch("api/setup")).json();

/** @type {Map<string, Room>} */
const rooms = new Map();
/** @type {Map<string, Draft>} Messages that were typed and have not come back yet, by id. */
const pending = new Map();
let sending = Promise.resolve(); // ends when all of them are sent
let current = "general";
let editing = 0; // the number of the message that is being edited

/**
 * Makes an element. Strings become text, never markup.
 * @param {string} tag @param {string} className @param {(Node | string)[]} children
 */
function element(tag, className, ...children) {
  const e = document.createElement(tag);
  e.className = className;
  e.append(...children);
  return e;
}

/**
 * Calls the server, again and again while it or the cluster is away.
 * @template T @param {string} action @param {object} body @returns {Promise<T>}
 */
async function call(action, body) {
  for (;;) {
    const response = await fetch(`${api}/${action}`, { method: "POST", body: JSON.stringify({ user, ...body }) }).catch(() => null);
    if (response?.ok) return response.json();
    if (response && response.status !== 503) throw new Error(await response.text());
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

/** @param {Error} error */
function complain(error) {
  $("error").textContent = error.message;
  $("error").hidden = false;
  setTimeout(() => { $("error").hidden = true; }, 6000);
}

/** @param {string} name */
function room(name) {
  const r = rooms.get(name) ?? { last: 0, read: 0, messages: new Map() };
  rooms.set(name, r);
  return r;
}

/**
 * Takes in messages from the watch or the history. A message may come from both, in either order: its number gives its
 * place, and the greater version wins.
 * @param {Message[]} messages
 */
function receive(messages) {
  for (const m of messages) {
    const r = room(m.room);
    if (BigInt(m.version) > BigInt(r.messages.get(m.seq)?.version ?? 0)) r.messages.set(m.seq, m);
    r.last = Math.max(r.last, m.seq);
    pending.delete(m.id);
  }
  draw();
}

/** Returns the open room's newest messages, back to the first that is not loaded. */
function shown() {
  const { messages } = room(current);
  const list = [];
  for (let m = messages.get([...messages.keys()].reduce((a, b) => Math.max(a, b), 0)); m; m = messages.get(m.seq - 1)) list.push(m);
  return list.reverse();
}

/** @param {Draft | Message} m @param {Draft | Message} [previous] */
function row(m, previous) {
  const timeOf = (/** @type {Draft | Message} */ x) => ("time" in x ? Date.parse(x.time) : Date.now());
  const line = element("div", "line", element("span", "text", m.text));
  const li = element("li", "seq" in m ? "" : "pending", line);
  li.classList.toggle("bot", m.user === "assistant");
  if (previous?.user === m.user && timeOf(m) - timeOf(previous) < 300_000) {
    li.classList.add("follows");
  } else {
    const avatar = element("span", "avatar", [...m.user][0]?.toUpperCase() ?? "");
    avatar.style.setProperty("--hue", String([...m.user].reduce((h, c) => (h * 7 + c.charCodeAt(0) * 137) % 360, 0)));
    const time = new Date(timeOf(m)).toLocaleString([], { month: "short", day: "numeric", hour: "numeric", minute: "2-digit" });
    li.prepend(avatar, element("span", "author", m.user), element("span", "note", time));
  }
  if ("seq" in m && m.edited) line.append(element("span", "note", "(edited)"));
  if ("seq" in m && m.user === user) {
    li.appendChild(element("button", "edit", "Edit")).onclick = () => compose(m.seq, m.text);
  }
  return li;
}

function draw() {
  const open = room(current);
  const messages = shown();
  const newest = messages.at(-1)?.seq ?? 0;
  if (!document.hidden && newest > open.read) {
    open.read = newest;
    call("read", { room: current, seq: newest }).catch(complain);
  }
  $("rooms").replaceChildren(...[...rooms].sort(([a], [b]) => a.localeCompare(b)).map(([name, r]) => {
    const link = element("a", "", `# ${name}`);
    link.setAttribute("href", `#${new URLSearchParams({ room: name })}`);
    if (name === current) link.setAttribute("aria-current", "page");
    if (r.last > r.read) link.append(element("span", "unread", String(r.last - r.read)));
    return link;
  }));
  const scroll = $("scroll");
  const atEnd = scroll.scrollHeight - scroll.scrollTop - scroll.clientHeight < 60;
  const all = [...messages, ...[...pending.values()].filter((m) => m.room === current)];
  $("messages").replaceChildren(...all.map((m, i) => row(m, all[i - 1])));
  $("older").hidden = (messages[0]?.seq ?? 1) === 1;
  $("intro").hidden = !$("older").hidden;
  if (atEnd) scroll.scrollTop = scroll.scrollHeight;
}

/** Prepares the input for the edit of a message, or with 0 for a new one. @param {number} seq @param {string} text */
function compose(seq, text) {
  editing = seq;
  input.value = text;
  input.focus();
  $("send").textContent = seq ? "Save" : "Send";
  $("hint").textContent = seq ? "Editing. Escape cancels."
    : `Enter sends, Shift+Enter starts a line.${setup.assistant ? " Mention @assistant to ask it." : ""}`;
}

async function openRoom() {
  current = new URLSearchParams(location.hash.slice(1)).get("room") ?? "general";
  $("title").textContent = $("name").textContent = `# ${current}`;
  input.placeholder = `Message #${current}`;
  draw();
  receive(await call("history", { room: current }));
  $("scroll").scrollTop = $("scroll").scrollHeight;
}

/** Loads what happened while the page had no watch. */
async function load() {
  for (const r of rooms.values()) r.messages.clear(); // they may have been edited
  /** @type {{name: string, last: number, read: number}[]} */
  const list = await call("rooms", {});
  for (const { name, last, read } of list) {
    const r = room(name);
    r.last = Math.max(r.last, last);
    r.read = Math.max(r.read, read);
  }
  await openRoom();
}

/** @param {SubmitEvent} event */
function submit(event) {
  event.preventDefault();
  const draft = { room: current, id: crypto.randomUUID(), user, text: input.value.trim() };
  if (!draft.text) return;
  if (editing) {
    call("edit", { ...draft, seq: editing }).catch(complain);
  } else {
    pending.set(draft.id, draft);
    // One at a time, so that they keep their order.
    sending = sending.then(() => call("send", draft)).then(() => {}, (error) => {
      pending.delete(draft.id);
      input.value ||= draft.text;
      complain(error);
      draw();
    });
  }
  compose(0, "");
  draw();
  $("scroll").scrollTop = $("scroll").scrollHeight;
}

function start() {
  $("app").hidden = false;
  $("workspace").textContent = tenant;
  $("me").textContent = user;
  compose(0, "");
  const events = new EventSource(`${api}/events`);
  events.onopen = events.onerror = ({ type }) => {
    $("state").textContent = type === "open" ? "Live" : "Reconnecting";
    $("state").classList.toggle("live", type === "open");
    if (type === "open") load().catch(complain);
  };
  events.onmessage = ({ data }) => { if (data !== "[]") receive(JSON.parse(data)); };
  document.onvisibilitychange = draw;
  window.onhashchange = () => {
    compose(0, editing ? "" : input.value);
    openRoom().catch(complain);
  };
  $("compose").onsubmit = submit;
  input.onkeydown = (event) => {
    if (event.key === "Escape" && editing) compose(0, "");
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    $("send").click();
  };
  $("older").onclick = () => call("history", { room: current, seq: shown()[0]?.seq }).then(receive, complain);
  $("create").onsubmit = (event) => {
    event.preventDefault();
    const field = /** @type {HTMLInputElement} */ ($("new-room"));
    const name = field.value.trim();
    call("create", { room: name }).then(() => {
      field.value = "";
      location.hash = String(new URLSearchParams({ room: name }));
    }, complain);
  };
}

function askForName() {
  $("tenant").append(...setup.tenants.map((name) => new Option(name)));
  $("join").hidden = false;
  $("user").focus();
}

if (user) {
  call("rooms", {}).then(start, (error) => { // the server checks the names
    complain(error);
    askForName();
  });
} else {
  askForName();
}
