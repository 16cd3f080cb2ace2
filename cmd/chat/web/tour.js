// Invites the visitor to try what the cluster is for: a second user, a dead node, and the console.

import { tenant } from "./api.js";
import { $, field } from "./dom.js";

/**
 * Returns the link to the console, or "". It holds the console's secret, so the server does not hand it out. It comes in the
 * fragment of the address that the server has printed, and the browser keeps it for its other windows.
 */
function consoleLink() {
  const given = new URLSearchParams(location.hash.slice(1)).get("console");
  if (given !== null) {
    history.replaceState(null, "", location.pathname + location.search);
    if (/^https?:\/\/(127\.0\.0\.1|localhost):\d+\//.test(given)) localStorage.setItem("console", given);
  }
  return localStorage.getItem("console") ?? "";
}

/** @param {number} nodePid the process of a node on this machine, or 0 */
export function drawTour(nodePid) {
  const second = /** @type {HTMLAnchorElement} */ ($("second-user"));
  const aim = () => { second.search = String(new URLSearchParams({ tenant: field("tenant").value || tenant })); };
  $("tenant").onchange = aim;
  aim();
  $("kill").textContent = nodePid ? `kill -9 ${nodePid}` : "kill -9";
  const link = consoleLink();
  if (link) $("console").setAttribute("href", link);
  $("no-console").hidden = Boolean(link);
}
