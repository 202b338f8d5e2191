// The cluster: what state it is in, its nodes, where the partitions are, and what it is doing.
import { get, send } from "./api.js";
import { sure } from "./access.js";
import { complain, h, menu, sentence, setText } from "./dom.js";
import { bytes, count, duration } from "./format.js";
import { loadSection } from "./load.js";
import { mirrorProblem, mirrorsSection } from "./mirrors.js";
import { upgradeSection } from "./upgrade.js";
import { upkeepSection } from "./upkeep.js";

const every = 3000; // milliseconds between looks
const maxCells = 20000; // of the map; with more only the counts are shown

export function clusterView(_, login) {
  const state = h("p", { class: "state", role: "status" }, "Loading the cluster…");
  const facts = h("dl", { class: "facts" });
  const limit = h("p", { class: "note" });
  const risk = h("p", { class: "state warn risk", hidden: true });
  const nodes = h("ul", { class: "nodes" });
  const legend = h("p", { class: "key" }, [["leads", "leads"], ["keeps", "has a replica"], ["moving", "moving"], ["lost", "lost"]].map(([kind, text]) =>
    h("span", {}, h("i", { class: `cell ${kind}` }), text)));
  const load = loadSection(), mirrors = mirrorsSection(), upgrade = upgradeSection(), upkeep = upkeepSection();
  const element = h("div", { class: "cluster" }, h("h1", {}, "Cluster"), state, risk, facts, limit, upgrade.element, mirrors.element, load.element, h("h2", {}, "Nodes and their partitions"), legend, nodes, upkeep.element);

  const cards = new Map();
  const ending = new AbortController();
  let timer = 0, members = [];

  async function look() {
    if (!document.hidden) {
      await Promise.all([lookAtCluster(), load.update(ending.signal, () => members), login.role === "owner" && upkeep.update(ending.signal)]).catch((error) => {
        if (error.name === "AbortError") return;
        state.className = "state bad";
        setText(state, [error.message, error.hint].filter(Boolean).map((text) => `${text}.`).join(" "));
      });
    }
    if (!ending.signal.aborted) timer = setTimeout(look, every);
  }

  async function lookAtCluster() {
    const [cluster, placement] = await Promise.all([get("/cluster", ending), get("/cluster/partitions", ending)]);
    const [kind, text] = judge(cluster);
    state.className = `state ${kind}`;
    setText(state, text);
    showFacts(facts, cluster, placement.partitions);
    setText(limit, `${limitText(cluster.tolerance)} ${zonesOf(cluster).why}`.trim());
    risk.hidden = !cluster.disk_warning;
    setText(risk, sentence(cluster.disk_warning));
    upgrade.update(cluster.upgrade);
    mirrors.update(cluster.mirrors);
    const there = cluster.nodes.filter((n) => n.state !== "removed");
    members = there;
    for (const node of there) {
      let card = cards.get(node.id);
      if (!card) cards.set(node.id, (card = nodeCard(node.id, login.role === "owner")));
      card.update(node, placement.partitions, placement.partitions.length * there.length <= maxCells, there.length === 1);
    }
    for (const id of cards.keys()) if (!there.some((n) => n.id === id)) cards.delete(id);
    const elements = there.map((n) => cards.get(n.id).element);
    if (elements.length !== nodes.children.length || elements.some((e, i) => e !== nodes.children[i])) nodes.replaceChildren(...elements);
  }

  look();
  return { element, close: () => { ending.abort(); clearTimeout(timer); load.close(); } };
}

/**
 * @param {{state: string, problems: string[]}} health the server's verdict, which is not good
 * @param {{message: string}[]} faults
 * @returns {[string, string]} a style and a sentence
 */
function healthLine({ state, problems }, faults) {
  const text = [problems.join(", "), ...faults.map((f) => f.message)].join("; ");
  return state === "degraded" ? ["warn", `Health is degraded: ${text}.`] : ["bad", `Some requests fail: ${text}.`];
}

// judge says in one sentence how the cluster is, the worst first.
function judge({ health, nodes, progress: p, tolerance, mirrors, outbound, faults = [], clock_warnings: clocks, failing_schedules: failing = [], failing_jobs: failingJobs, paused_jobs: pausedJobs }) {
  if (health.state !== "good") return healthLine(health, faults.filter((f) => f.peer || nodes.some((n) => n.id === f.node && n.reachable)));
  const silent = nodes.filter((n) => ["up", "draining"].includes(n.state) && !n.reachable).map((n) => n.id);
  if (silent.length) return ["warn", `${silent.join(", ")} ${silent.length === 1 ? "is" : "are"} not responding.`];
  const expiresSoon = (time) => Date.parse(time) - Date.now() < 28 * 24 * 3600e3;
  const expiring = nodes.filter((n) => [n.certificate?.expires, n.certificate?.authority_expires].some(expiresSoon)).map((n) => n.id);
  if (expiring.length) return ["warn", `The TLS certificate of ${expiring.join(", ")}, or its authority, needs renewal. Run “bucketdb cluster status” for the dates.`];
  if (mirrorProblem(mirrors)) return ["warn", mirrorProblem(mirrors)];
  if (outbound?.error) return ["warn", `The mirror of all buckets is failing: ${outbound.error}`];
  if (clocks) return ["warn", `Everything is available, but ${clocks[0]}.`];
  if (failing.length) return ["warn", `Scheduled snapshots are failing in ${failing.map((f) => f.bucket).join(", ")}: ${failing[0].error}`];
  if (failingJobs) return ["warn", `Background jobs are failing: ${failingJobs.join(", ")}.`];
  if (pausedJobs) return ["warn", `Background jobs are paused: ${pausedJobs.join(", ")}.`];
  if (p.adding) return ["busy", `${count(p.adding, "partition")} ${p.adding === 1 ? "is" : "are"} being added.`];
  if (!p.planned) return ["busy", "The placement of the data is being planned."];
  if (!p.done) return ["busy", `Data is being rebalanced: ${count(p.partitions_left, "partition")} and ${count(p.groups_left, "group")} of chunks are left.`];
  if (p.suggested_partitions) return ["good", `Everything is up. The nodes have outgrown the partitions: run “bucketdb cluster grow ${p.suggested_partitions}”.`];
  if (!tolerance.losses) return ["good", "Everything is up, but some data has only one copy: it survives no failure of a node or disk."];
  return ["good", `Everything is up, and the cluster survives ${toleranceText(tolerance)}.`];
}

/**
 * @typedef {{failures: number, write_failures?: number, read_limit?: string, write_limit?: string,
 *   zones?: number, zone_failures?: number, zone_write_failures?: number, zone_limit?: string}} Tolerance
 */

/** @param {Tolerance} tolerance @returns {string} how many more nodes may fail */
function toleranceText({ failures, write_failures: writes }) {
  return `${count(failures, "node failure")} for reading${writes === undefined ? "" : `, ${writes} for writing`}`;
}

/** @param {Tolerance} [tolerance] @returns {string} what limits those numbers */
function limitText({ read_limit: reads, write_limit: writes } = {}) {
  if (!reads) return "";
  return reads === writes ? `Fault tolerance is limited by ${reads}.` : `Reading is limited by ${reads}. Writing is limited by ${writes}.`;
}

/**
 * zonesOf says how many zone failures the cluster survives, and why. Both are "" for a lone node.
 * @param {{nodes: {state: string, zone?: string}[], tolerance?: Tolerance}} cluster
 * @returns {{survives: string, why: string}}
 */
function zonesOf({ nodes, tolerance: t }) {
  const members = nodes.filter((n) => n.state !== "removed");
  if (!t?.zones || members.length < 2) return { survives: "", why: "" };
  if (t.zones > 1) return { survives: `${count(t.zone_failures, "zone failure")} for reading, ${t.zone_write_failures} for writing`, why: `Zone failures are limited by ${t.zone_limit}.` };
  if (members[0].zone) return { survives: "0 zone failures", why: `All nodes are in zone ${members[0].zone}.` };
  return { survives: "an unknown number of zone failures", why: "“bucketdb cluster zone” names the machine or rack of each node." };
}

/** @param {{good: number}[]} partitions @returns {string} how many working replicas the data partitions have */
function copiesText(partitions) {
  const good = partitions.slice(1).map((p) => p.good), least = Math.min(...good), most = Math.max(...good);
  return `${least === most ? least : `${least} to ${most}`} of each partition`;
}

// scrubOf tells who reads all its data now, or else when the last of them had.
function scrubOf(nodes) {
  const busy = nodes.filter((n) => n.chunks.scrubbing), done = nodes.map((n) => n.chunks.scrubbed).filter(Boolean);
  if (busy.length) return busy.map((n) => `${n.id} at ${n.chunks.scrubbing}%`).join(", ");
  if (!done.length) return "due within a week";
  return done.length < nodes.length ? `done at ${done.length} of ${nodes.length} nodes` : `completed ${duration(Date.now() / 1000 - Math.min(...done))} ago`;
}

/** @typedef {{id: string, state: string, stored?: {chunk_bytes: number, metadata_bytes: number}}} ClusterNode */

/** @param {ClusterNode} node @returns {number} the bytes of its own files, or 0 if it does not report them */
function storedBy({ stored }) {
  return stored ? stored.chunk_bytes + stored.metadata_bytes : 0;
}

/** @param {ClusterNode[]} nodes @returns {string} the space that they take together */
function usedText(nodes) {
  const sum = nodes.reduce((total, n) => total + storedBy(n), 0);
  const unknown = nodes.filter((n) => !n.stored && n.state !== "removed").map((n) => n.id);
  if (!sum) return "not measured yet";
  return unknown.length ? `${bytes(sum)}, not counting ${unknown.join(", ")}` : `${bytes(sum)} on ${count(nodes.filter((n) => n.stored).length, "node")}`;
}

function showFacts(list, { nodes, progress: p, tolerance }, partitions) {
  const repaired = nodes.reduce((sum, n) => sum + n.chunks.repaired, 0);
  const all = {
    Used: usedText(nodes),
    Partitions: p.partitions_left ? `${p.partitions - p.partitions_left} of ${p.partitions} in place` : `all ${p.partitions} in place`,
    Data: p.groups_left ? `${Math.floor((1 - p.groups_left / p.groups) * 100)}% in place` : "all in place",
    Repair: p.bytes_to_go ? `${bytes(p.bytes_to_go)} to go${p.seconds_left ? `, about ${duration(p.seconds_left)}` : ""}` : repaired ? `done: ${count(repaired, "copy", "copies")}` : "nothing to do",
    Scrub: scrubOf(nodes.filter((n) => n.reachable)),
    Copies: copiesText(partitions),
    Survives: tolerance ? [toleranceText(tolerance), zonesOf({ nodes, tolerance }).survives].filter(Boolean).join("; ") : "unknown",
  };
  if (list.children.length === 0) list.append(...Object.keys(all).map((name) => h("div", {}, h("dt", {}, name), h("dd", {}))));
  Object.values(all).forEach((text, i) => setText(list.children[i].lastChild, text));
}

// nodeCard shows one node, and which partitions it has.
function nodeCard(id, mayChange) {
  const badge = h("span", { class: "badge" });
  const about = h("p", { class: "note" });
  const own = h("i", {}), other = h("i", { class: "other" });
  const used = h("div", { class: "used", role: "meter", "aria-valuemin": 0, "aria-valuemax": 100 }, own, other);
  const room = h("p", { class: "room" }), disk = h("p", { class: "note disk" });
  const map = h("div", { class: "map", role: "img" });
  const note = h("p", { class: "note" });
  const more = menu(`Actions for ${id}`, () => actions(latest));
  const element = h("li", { class: "card" }, h("div", { class: "title" }, h("h3", {}, id), badge, mayChange && more), about, used, room, disk, map, note);
  let shown = "", latest = null;

  function update(n, partitions, drawn, alone) {
    latest = n;
    more.hidden = alone && n.state !== "draining"; // the only node can be neither drained nor removed
    const [kind, text] = stateOf(n);
    badge.className = `badge ${kind}`;
    setText(badge, text);
    const facts = [n.version, n.zone && `zone ${n.zone}`, n.reachable && `up for ${duration((Date.now() - new Date(n.started)) / 1000)}`, n.api];
    setText(about, facts.filter(Boolean).join(" · "));
    const { total_bytes: total, free_bytes: free } = n.usage;
    const percent = (part) => (total ? (part / total) * 100 : 0);
    const rest = Math.max(0, total - free - storedBy(n)); // of other programs, and the filesystem's reserve
    own.style.width = `${percent(storedBy(n))}%`;
    own.hidden = !n.stored;
    other.style.width = `${percent(rest)}%`;
    used.classList.toggle("much", percent(total - free) >= 90);
    used.setAttribute("aria-valuenow", Math.round(percent(total - free)));
    used.hidden = room.hidden = disk.hidden = !total;
    setText(room, n.stored ? `${bytes(storedBy(n))} used, of which ${bytes(n.stored.metadata_bytes)} metadata` : "Use unknown: still measuring");
    setText(disk, `Disk: ${bytes(free)} free of ${bytes(total)}${n.stored ? `, ${bytes(rest)} other` : ""}`);
    used.setAttribute("aria-label", disk.textContent);
    setText(note, [n.problem, n.note, n.chunks.bytes_to_go > 0 && `${bytes(n.chunks.bytes_to_go)} to be copied here`, n.chunks.corrupt > 0 && `${count(n.chunks.corrupt, "damaged copy", "damaged copies")} quarantined`]
      .filter(Boolean).join(" · "));
    const label = `leads ${count(n.leads, "partition")} and has replicas of ${n.replicas - n.leads} others`;
    map.setAttribute("aria-label", `${id} ${label}`);
    const cells = drawn ? partitions.map((p) => cellOf(p, id)) : [];
    const now = cells.map(([k]) => k).join();
    if (now === shown && drawn) return;
    shown = now;
    map.replaceChildren(...(drawn ? cells.map(([k, title]) => h("i", { class: `cell ${k}`, title })) : [label]));
  }
  return { element, update };
}

// actions are what can be done with a node. Its card shows what comes of it.
function actions(n) {
  const path = `/cluster/nodes/${encodeURIComponent(n.id)}`;
  const soon = () => {};
  return [
    n.state === "draining"
      ? ["Stop draining", () => send("DELETE", `${path}/drain`).catch(complain)]
      : ["Drain…", () => sure(`Drain ${n.id}?`, "Its data moves to the other nodes, which takes a while. It keeps serving, and can be removed when it is empty.", "Drain", () => send("POST", `${path}/drain`), soon)],
    ["Remove…", () => sure(`Remove ${n.id} from the cluster?`, "Its replicas are given up for good. Drain it first, unless it is permanently lost.", "Remove", () => send("DELETE", path), soon), true],
  ];
}

function stateOf(n) {
  if (!n.reachable && n.state !== "gone") return ["bad", "not responding"];
  if (n.metadata?.state) return [n.metadata.stuck ? "bad" : "warn", `metadata ${n.metadata.state}`];
  if (n.full) return ["warn", "disk full"];
  if (n.problem && !n.ready) return ["bad", "replicas stopped"];
  if (n.stalled_replicas && n.ready) return ["warn", "replicas behind"];
  if (n.state === "up") return n.ready ? ["good", "up"] : ["busy", "not ready"];
  if (n.state === "draining") return ["busy", n.empty ? "empty: can be removed" : "draining"];
  return [n.state === "gone" ? "bad" : "busy", n.state];
}

// cellOf is what a node has of a partition.
function cellOf(p, node) {
  const name = p.id === 0 ? "Control group" : `Partition ${p.id}`;
  const replica = p.replicas.find((r) => r.node === node && r.state !== "removed");
  if (!replica) return ["none", `${name}: not here`];
  if (replica.lost) return ["lost", `${name}: lost here`];
  if (p.leader === node || p.leader === replica.id) return ["leads", `${name}: leads`];
  return replica.state === "in force" ? ["keeps", `${name}: has a replica`] : ["moving", `${name}: ${replica.state}`];
}
