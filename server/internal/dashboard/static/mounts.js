// The mounts that are connected to the cluster.
import { sure } from "./access.js";
import { get, send } from "./api.js";
import { h, menu, say, sentence, setText, table } from "./dom.js";
import { number } from "./format.js";

const every = 5000; // milliseconds between requests

/**
 * @typedef {object} Client An entry of GET /cluster/clients.
 * @property {string} id
 * @property {string} [user]
 * @property {string} [address]
 * @property {number} directories
 * @property {boolean} active
 * @property {"none" | "active" | "lapsed" | "ending"} lease
 * @property {number} locked_files
 */

/** @returns {{element: HTMLElement, close: () => void}} */
export function mountsView() {
  const missing = h("p", { class: "note missing", role: "status" });
  const list = h("div", {}, h("p", { class: "note" }, "Loading…"));
  const element = h("div", { class: "mounts" }, h("h1", {}, "Mounts"),
    h("p", { class: "note" }, "Mounts that use neither delegations nor locks are not listed: those idle for ten minutes, and those with ", h("code", {}, "--no-delegations"), "."),
    missing, list);
  const ending = new AbortController();
  let timer = 0, shown = "";

  async function load() {
    try {
      if (!document.hidden) show(await get("/cluster/clients", ending));
    } catch (error) {
      if (error.name !== "AbortError") setText(missing, sentence(`The list is not up to date: ${error.message}`));
    }
    clearTimeout(timer);
    if (!ending.signal.aborted) timer = setTimeout(load, every);
  }

  /** @param {{clients: Client[], problems?: string[]}} response */
  function show({ clients, problems = [] }) {
    setText(missing, problems.length ? sentence(`The list may be incomplete: ${problems.join("; ")}`) : "");
    if (shown === JSON.stringify(clients)) return; // keeps the keyboard's focus
    shown = JSON.stringify(clients);
    list.replaceChildren(clients.length
      ? table(["Address", "User", "State", "Delegated folders", "Locked files", "ID", ""], clients.map((c) => [
        c.address || "–", c.user || "–", badge(c), number(c.directories), number(c.locked_files), h("code", {}, c.id),
        menu(`Actions for ${c.id}`, () => [["Evict…", () => evict(c, load), true]])]))
      : h("div", { class: "empty" }, h("h2", {}, "No mounts"), h("p", {}, "Mount the cluster with ", h("code", {}, "bucketdb mount DIRECTORY"), ".")));
  }

  load();
  return { element, close: () => { ending.abort(); clearTimeout(timer); } };
}

/** @param {Client} client @returns {HTMLElement} */
function badge({ active, lease }) {
  const [kind, text] = lease === "ending" || lease === "lapsed" ? ["warn", lease] : active || lease === "active" ? ["good", "active"] : ["busy", "idle"];
  return h("span", { class: `badge ${kind}` }, text);
}

/** @param {Client} client @param {() => void} done */
function evict({ id, address }, done) {
  const submit = async () => {
    const { problems = [] } = await send("DELETE", `/cluster/clients/${encodeURIComponent(id)}`);
    if (problems.length) say(sentence(`The mount may still have delegations: ${problems.join("; ")}`), true);
  };
  sure(`Evict the mount ${address || id}?`, "It loses its delegations and locks. Programs that hold a lock get I/O errors, and may lose unsaved changes.", "Evict", submit, done);
}
