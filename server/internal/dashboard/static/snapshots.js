// A bucket's snapshots. The files view browses them under .snapshots/NAME/.
import { get, permissionsIn, Problem, request, send, unreachable } from "./api.js";
import { ask, complain, field, h, menu, table } from "./dom.js";
import { bytes, number, when } from "./format.js";
import { job } from "./jobs.js";
import { fromWire, toWire } from "./keys.js";
import { editSettings } from "./settings.js";

/**
 * @typedef {{name: string, created: string, scheduled?: boolean, mirror?: boolean, backup?: boolean, expires?: string, bytes?: number}} Snapshot
 * @typedef {{path?: import("./keys.js").WireName, as?: string, keep_new?: boolean, no_undo?: boolean, dry_run?: boolean}} RestoreOptions
 * @typedef {{hourly: number, daily: number, weekly: number}} Schedule
 */

const periods = ["hourly", "daily", "weekly"];
const shownChanges = 10; // of a dry run

/** @param {string} bucket @param {string} [name] @returns {string} */
function pathOf(bucket, name) {
  return `/buckets/${encodeURIComponent(bucket)}/snapshots${name ? `/${encodeURIComponent(name)}` : ""}`;
}

/**
 * showsSnapshots reports whether a bucket's folder .snapshots is virtual: a real entry wins.
 * @param {string} bucket
 * @returns {Promise<boolean>}
 */
export async function showsSnapshots(bucket) {
  const [{ snapshots }, { objects, prefixes = [] }] = await Promise.all([get(pathOf(bucket)), get(`/buckets/${encodeURIComponent(bucket)}/objects?prefix=.snapshots&delimiter=/`)]);
  return snapshots.length > 0 && !prefixes.includes(".snapshots/") && !objects.some(({ key }) => key === ".snapshots");
}

/** @param {string[]} address @returns {{element: HTMLElement, close: () => void}} */
export function snapshotsView([bucket = ""]) {
  const files = `#files/${encodeURIComponent(bucket)}/`, ending = new AbortController();
  const list = h("div", {}, h("p", { class: "note" }, "Loading…")), plan = h("p", { class: "note" });
  /** @type {Set<string>} */
  let may = new Set();

  async function load() {
    const [found, allowed] = await Promise.all([get(`${pathOf(bucket)}?usage`, ending), permissionsIn(bucket, "")]);
    may = allowed.may;
    for (const button of buttons) button.hidden = !may.has("manage-snapshots");
    /** @type {Schedule} */
    const schedule = found.schedule;
    const kept = periods.filter((p) => schedule[p]).map((p) => `${schedule[p]} ${p}`).join(", ");
    plan.textContent = kept ? `The schedule keeps ${kept}.` : "There is no schedule.";
    plan.className = found.failure ? "problem" : "note";
    if (found.failure) plan.append(` It has been failing since ${when(found.failure.since)}: ${found.failure.error}`);
    list.replaceChildren(found.snapshots.length ? table(["Name", "Created", "Keeps", "Origin", ""], found.snapshots.reverse().map(row))
      : h("div", { class: "empty" }, h("h2", {}, "No snapshots"), h("p", {}, "A snapshot keeps the whole bucket as it is now, without copying data.")));
  }
  const change = (dialog) => ask(dialog).then((done) => done && load()).catch(complain);

  /** @param {Snapshot} snapshot */
  function row({ name, created, scheduled, mirror, backup, expires, bytes: size = 0 }) {
    const remove = () => change({ title: `Delete the snapshot ${name}?`, action: "Delete", danger: true,
      fields: [h("p", {}, "This cannot be undone. The bucket's files stay as they are.")], submit: () => send("DELETE", pathOf(bucket, name)) });
    const manages = may.has("manage-snapshots");
    const actions = [
      may.has("restore-snapshots") && ["Restore…", () => restoreSnapshot(bucket, name).then(load).catch(complain)],
      manages && may.has("read") && may.has("create-bucket") && ["Clone…", () => clone(bucket, name).then(load).catch(complain)],
      manages && !mirror && ["Delete…", remove, true], // a mirror deletes its own
    ].filter(Boolean);
    return [h("a", { href: `${files}.snapshots/${encodeURIComponent(name)}/` }, name), when(created), bytes(size), expires ? `${backup ? "backup" : "restore"}, expires ${when(expires)}` : scheduled ? "schedule" : mirror ? "mirror" : "manual",
      actions.length > 0 && menu(`Actions for ${name}`, () => actions)];
  }

  const create = () => change({ title: `New snapshot of ${bucket}`, action: "Create",
    fields: [field("Name", { name: "name", maxlength: 128, placeholder: "the current time" }, "Letters, digits, dots, dashes and underscores.")],
    submit: ({ name }) => send("POST", pathOf(bucket), { name }) });
  const reschedule = () => editSettings({ title: `Schedule of ${bucket}`, read: pathOf(bucket),
    fields: ({ schedule }) => [h("p", {}, "Older scheduled snapshots are deleted. Three zeros end the schedule and keep its snapshots."),
      ...periods.map((p) => field(`Keep ${p} snapshots`, { name: p, type: "number", min: 0, max: 1000, required: true, value: schedule[p] }))],
    async save(changed, { latest }) {
      const { schedule } = await latest();
      for (const [period, count] of Object.entries(changed)) schedule[period] = Number(count);
      await send("PATCH", pathOf(bucket), { schedule });
    } }).then((saved) => saved && load()).catch(complain);

  const buttons = [h("button", { hidden: true, onclick: reschedule }, "Schedule…"), h("button", { hidden: true, class: "primary", onclick: create }, "New snapshot")];
  load().catch(complain);
  const crumbs = h("nav", { class: "crumbs", "aria-label": "Current folder" }, h("a", { href: "#files" }, "Files"), h("a", { href: files }, bucket));
  return { close: () => ending.abort(), element: h("div", {}, crumbs,
    h("div", { class: "bar" }, h("h1", {}, "Snapshots"), buttons), plan, list) };
}

/** @param {string} bucket @param {string} name @param {string} [path] a file or folder; by default the whole bucket */
export async function restoreSnapshot(bucket, name, path = "") {
  const options = [["keep", "Keep them"], ["delete", "Delete them"]];
  const chosen = await ask({ title: `Restore ${path || bucket} from ${name}?`, action: "Restore", danger: true, fields: [
    h("p", {}, "Files that changed since the snapshot are replaced."),
    field("Files that the snapshot lacks", { name: "newer", value: "keep", options }),
    field("What is replaced", { name: "undo", value: "keep", options: [["keep", "Keep it in an undo snapshot for a week"], ["none", "Discard it"]] }),
    field("Mode", { name: "mode", value: "restore", options: [["restore", "Make the changes"], ["dry", "Dry run: only list them"]] })] });
  if (!chosen) return;
  const dry = chosen.mode === "dry";
  await run(`${dry ? "Dry run: restore" : "Restore"} ${path || bucket}`, bucket, name,
    { path: toWire(path), keep_new: chosen.newer === "keep", no_undo: chosen.undo === "none", dry_run: dry });
}

/** @param {string} bucket @param {string} name */
async function clone(bucket, name) {
  const chosen = await ask({ title: `Clone ${name}`, action: "Clone",
    fields: [field("New bucket", { name: "as", required: true, maxlength: 63 }, "It is writable, and shares the snapshot's data.")] });
  if (chosen) await run(`Clone ${name}`, bucket, name, { as: chosen.as });
}

/**
 * run shows a restore as a job. Only a last line with "done" is a success.
 * @param {string} title @param {string} bucket @param {string} name
 * @param {RestoreOptions} options
 */
async function run(title, bucket, name, options) {
  const ending = new AbortController(), view = job(title, { cancel: () => ending.abort() });
  const changes = h("ul", {});
  let counts = "nothing restored", undo = "";
  try {
    const response = await request("POST", `${pathOf(bucket, name)}/restore`, { body: JSON.stringify(options), signal: ending.signal });
    const text = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ""; ;) {
      const { value, done } = await text.read();
      if (done) throw unreachable();
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      if (!lines.length) continue;
      for (const { change } of lines.map((line) => JSON.parse(line))) {
        if (!change || changes.children.length > shownChanges) continue;
        changes.append(h("li", {}, changes.children.length < shownChanges ? `${change.kind} ${fromWire(change.key)}` : "…"));
      }
      const last = JSON.parse(lines.at(-1));
      if (last.undo) undo = ` The snapshot ${last.undo.name} has the previous state.`;
      counts = ["restored", "deleted", "unchanged", "failed"].map((what) => `${number(last[what])} ${what}`).join(", ");
      if (last.error) throw new Problem(0, last.error);
      if (last.done && options.dry_run) return view.finish(`Nothing was changed. It would be ${counts}.`, { stay: true, more: changes });
      const closed = last.kept_private ? " Objects that were public by their ACLs stay private; 'bucketdb snapshot restore --public' publishes them." : "";
      if (last.done) return view.finish(`${counts}.${undo}${closed}`, { stay: undo + closed !== "" });
      view.show(null, counts);
    }
  } catch (error) {
    view.finish(options.dry_run ? "Stopped; nothing was changed." : `Stopped; ${counts}. Repeat it to continue.${undo}`, { stay: true });
    complain(error);
  }
}
