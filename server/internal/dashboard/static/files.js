// Buckets, and what is in them.
import { get, located, objectPath, permissions, permissionsIn, Problem, request, send } from "./api.js";
import { bucketActions, createBucket, held, maySetSomething, storageLabels, usageLabels } from "./buckets.js";
import { deletedSource, undelete } from "./deleted.js";
import { describe, share, versions } from "./details.js";
import { ask, complain, field, h, icon, menu, say, sentence } from "./dom.js";
import { bytes, count, number, when } from "./format.js";
import { forEach, job } from "./jobs.js";
import { encodeKey, fromField, toWire } from "./keys.js";
import { folderSource, pagesOf, walk } from "./listing.js";
import { kindOf, preview } from "./preview.js";
import { scroller } from "./scroller.js";
import { restoreSnapshot, showsSnapshots } from "./snapshots.js";
import { openListing } from "./sorted.js";
import { chosen, dropped, upload } from "./upload.js";

const maxSelected = 100_000;

// address is where a folder is shown.
export function address(bucket, folder = "") {
  return `#files/${[bucket, ...folder.split("/")].map(encodeKey).join("/")}`;
}

/** @param {string} key under .snapshots/NAME/ @returns {string} the key that it had in the bucket */
const originalOf = (key) => key.split("/").slice(2).join("/");

export function filesView([bucket, ...path], login) {
  return bucket ? folderView(bucket, path.join("/").replace(/([^/])$/, "$1/"), login) : bucketsView(login);
}

/** @param {import("./api.js").BucketPermissions} [b] @returns {(HTMLElement | false | undefined)[]} */
function accessBadges(b) {
  return [b?.public && h("span", { class: "badge warn" }, "public"), b && !b.may.has("write") && h("span", { class: "badge" }, "read-only")];
}

/** @returns {Promise<string[]>} the buckets to which the user may write */
async function writableBuckets() {
  return (await permissions()).buckets.filter((b) => b.may.has("write")).map((b) => b.name);
}

function bucketsView(login) {
  const list = h("div", {}, h("p", { class: "note" }, "…"));
  const usage = usageLabels(), stored = storageLabels(Boolean(login.role));
  const create = () => createBucket((name) => { location.hash = address(name); });
  const head = h("div", { class: "bar" }, h("h1", {}, "Files")), element = h("div", {}, head, list);
  Promise.all([get("/buckets"), permissions()]).then(([{ buckets }, { may, buckets: allowed }]) => {
    const creates = may.has("create-bucket"), byName = new Map(allowed.map((b) => [b.name, b]));
    const card = (b) => h("li", {}, h("a", { class: "card", href: address(b.name) }, icon("bucket"), h("strong", {}, b.name, accessBadges(byName.get(b.name))), usage.label(b.name),
      h("span", { class: "note" }, b.owner ? `of ${b.owner} · ` : "", stored(b.storage))));
    if (creates) head.append(h("button", { class: "primary", onclick: create }, "New bucket"));
    list.replaceChildren(buckets.length ? h("ul", { class: "buckets" }, buckets.map(card))
      : h("div", { class: "empty" }, h("h2", {}, "No buckets yet"),
        h("p", {}, `Objects and files live in buckets. ${creates ? "Create one to begin." : "Ask an administrator for access to one."}`),
        creates && h("button", { class: "primary", onclick: create }, "Create a bucket")));
  }).catch(complain);
  return { element, close: usage.close };
}

function folderView(bucket, folder, login) {
  const search = h("input", { type: "search", placeholder: "Names that begin with…", "aria-label": "Show only names that begin with", autocomplete: "off", spellcheck: "false" });
  const picked = new Map(); // rows by key
  const tools = h("div", { class: "bar tools" });
  const total = h("p", { role: "status" }, "Loading…"), holds = h("p");
  const empty = h("div", { class: "empty", hidden: true });
  const pick = (label, kind, more) => {
    const input = h("input", { type: "file", hidden: true, multiple: true, ...more, onchange: () => { add(chosen([...input.files])); input.value = ""; } });
    return [input, h("button", { class: kind, onclick: () => input.click() }, label)];
  };
  let listing = null, timer = 0, keeps = ""; // whether the bucket keeps versions, or did
  let failed = false; // the listing's error is shown
  let frozen = false; // the folder shows snapshots, which are read-only
  let deleted = false; // the deleted files are shown, not the existing ones
  /** @type {Set<string>} */
  let may = new Set(); // what the user may do in the folder; nothing until the server has said
  let opens = true; // a file's name is a link, unless the user may download nothing here
  let hasTarget = false; // there is a bucket to which the user may copy or move
  /** @type {import("./sorted.js").Order} */
  let order = { by: "name", descending: false };
  /** @type {AbortController | null} */
  let selecting = null; // set while all pages are read for a selection

  const all = h("input", { type: "checkbox", "aria-label": "Select all", onchange: () => (all.checked ? selectAll().catch(complain) : clear()) });
  const columns = [["name", "name"], ["size", "size"], ["modified", "date"]].map(([by, kind]) => h("button", { class: `plain ${kind}`, "data-by": by, onclick: () => sortBy(by) }));
  const heading = h("div", { class: "columns", hidden: true }, all, columns);
  const trash = h("button", { "aria-pressed": "false", onclick: toggleDeleted }, "Deleted files");

  const list = scroller(`In ${folder || bucket}`, () => listing, (i) => {
    const row = listing.row(i);
    return row && draw(row, i);
  });
  list.element.hidden = true; // until something is known

  /** @param {string} key @returns {Promise<import("./api.js").BucketPermissions>} */
  const permissionsOf = (key) => permissionsIn(bucket, frozen ? originalOf(key) : key);
  const mayUpload = () => may.has("write") && !frozen;

  // loadPermissions shows the controls of the folder.
  async function loadPermissions() {
    if (folder.startsWith(".snapshots/")) frozen = await showsSnapshots(bucket).catch(() => false); // the listing complains
    const found = await permissionsOf(folder);
    hasTarget = found.may.has("write") || (await writableBuckets()).length > 0;
    may = found.may;
    if (opens !== may.has("download")) {
      opens = !opens;
      list.redraw();
    }
    hint.textContent = frozen ? "Snapshots are read-only" : found.read_only ? "This bucket is the read-only side of a mirror"
      : !mayUpload() ? "You may not upload here" : may.has("create-file") ? "Drop files or folders anywhere to upload them" : "You may upload only into some folders below this one";
    hint.classList.toggle("wide-only", mayUpload() && may.has("create-file"));
    const settings = async () => bucketActions(bucket, (await permissionsIn(bucket)).may, () => { load(); loadPermissions().catch(complain); }, () => { location.hash = "#files"; });
    place.replaceChildren(crumbs, ...[
      may.has("download-folder") && h("button", { onclick: () => downloadZip(bucket, folder).catch(complain) }, "Download as zip"),
      !frozen && may.has("list-versions") && trash,
      !folder && may.has("list-snapshots") && h("button", { onclick: () => { location.hash = `#snapshots/${encodeKey(bucket)}`; } }, "Snapshots"),
      !folder && maySetSomething(may) && menu("Settings", settings, true),
    ].filter(Boolean));
    showTools();
    if (listing.done && !listing.length && !failed) showEmpty();
  }

  const source = () => (deleted ? deletedSource : folderSource)(bucket, folder, search.value);

  // load shows the folder as it is now; changes that come close together are shown together.
  function load() {
    listing?.close();
    failed = false;
    get(`/buckets/${encodeURIComponent(bucket)}`).then(({ usage, quota, versioning = "" }) => {
      keeps = versioning;
      if (listing.done && !empty.hidden) showEmpty();
      if (!folder) holds.textContent = `The bucket holds ${held(usage, quota)}`;
    }, () => {}); // the listing complains
    listing = openListing(source(), order, { failed: (error) => (listing.length ? complain(error) : showFailed(error)), changed: () => {
      total.textContent = totalText(listing);
      empty.hidden = listing.length > 0 || !listing.done;
      list.element.hidden = listing.length === 0;
      heading.hidden = !empty.hidden;
      if (!empty.hidden) showEmpty();
      if (listing.fresh) list.refresh();
      else list.redraw();
      listing.fresh = true;
      heading.style.setProperty("--scrollbar", `${list.element.offsetWidth - list.element.clientWidth}px`);
    } });
  }
  function changed() {
    clearTimeout(timer);
    timer = setTimeout(load, 300);
  }

  /** @param {import("./sorted.js").Order["by"]} by sorts by a column, or reverses its order */
  function sortBy(by) {
    order = { by, descending: order.by === by ? !order.descending : by !== "name" };
    showColumns();
    list.element.scrollTop = 0;
    load();
  }
  function showColumns() {
    for (const button of columns) {
      const { by } = button.dataset, title = { name: "Name", size: "Size", modified: "Modified" }[by];
      const direction = order.descending ? "descending" : "ascending";
      button.replaceChildren(title, order.by === by ? icon(order.descending ? "down" : "up") : "");
      button.setAttribute("aria-label", order.by === by ? `${title}, sorted ${direction}` : `Sort by ${title.toLowerCase()}`);
    }
  }

  function toggleDeleted() {
    deleted = !deleted;
    trash.setAttribute("aria-pressed", deleted);
    list.element.hidden = heading.hidden = empty.hidden = true;
    total.textContent = "Loading…";
    load();
    clear();
  }

  // selectAll selects every row of the listing, including those that were never in sight.
  async function selectAll() {
    if (listing.source.path !== source().path) load(); // the filter was typed a moment ago
    const own = (selecting = new AbortController()), rows = [], whole = listing.whole();
    showTools();
    try {
      for await (const page of whole ? [whole] : pagesOf(listing.source, own.signal)) {
        for (const row of page) rows.push(row);
        if (rows.length > maxSelected) throw new Problem(0, { message: `up to ${number(maxSelected)} items can be selected`, hint: "filter them by name, or select their folder" });
      }
      if (own.signal.aborted) return;
      picked.clear();
      for (const row of rows) picked.set(row.key, row);
    } finally {
      if (selecting === own) {
        selecting = null;
        showTools(picked.size === rows.length);
        list.redraw();
      }
    }
  }

  function showFailed(error) {
    failed = true;
    list.element.hidden = heading.hidden = true;
    empty.hidden = false;
    total.textContent = "";
    empty.replaceChildren(h("h2", {}, sentence(error.message)), h("p", {}, sentence(error.hint ?? "")), h("button", { onclick: load }, "Try again"));
  }
  function showEmpty() {
    empty.replaceChildren(...(search.value
      ? [h("h2", {}, "No matching names"), h("p", {}, "The filter is case-sensitive and does not search subfolders.")]
      : deleted ? [h("h2", {}, "No deleted files"), h("p", {}, keeps ? "Nothing in this folder or below it can be restored." : "This bucket does not keep versions, so deletions are final.")]
      : [h("h2", {}, "Nothing here yet"), h("p", {}, mayUpload() && may.has("create-file") && "Drop files or folders on this page, or choose them above.")]));
  }

  // look previews the object at a place in a listing, and from there the ones beside it.
  function look(at, row, i) {
    const beside = (step) => {
      let to = i + step;
      while (at.row(to)?.folder) to += step;
      const other = at.row(to);
      return other?.name && (() => look(at, other, to));
    };
    preview(bucket, row, beside(-1), beside(1));
  }

  function draw(row, i) {
    const box = h("input", { type: "checkbox", "aria-label": `Select ${row.name}`, checked: picked.has(row.key), onchange: () => {
      if (box.checked) picked.set(row.key, row);
      else picked.delete(row.key);
      showTools();
    } });
    const facts = [h("span", { class: "size", title: row.target ? `Link to ${row.target}` : null }, row.folder ? "" : row.type ?? bytes(row.size)), h("span", { class: "date" }, row.folder ? "" : when(row.modified))];
    if (row.lastVersion) {
      const href = located(`${objectPath(bucket, row.key)}?version=${encodeURIComponent(row.lastVersion)}`);
      const link = h("a", { class: "name", href, download: row.name.split("/").at(-1) }, row.name);
      return [box, icon(kindOf(row)), link, facts, menu(`Actions for ${row.name}`, async () => {
        const { may } = await permissionsOf(row.key);
        return [mayUndelete(may) && ["Restore", () => restore([row.key])], may.has("read-versions") && ["Download", () => link.click()]];
      })];
    }
    const at = listing; // there is another one as soon as something changes
    const open = (event) => { event.preventDefault(); look(at, row, i); };
    return [box, icon(row.folder ? "folder" : kindOf(row)),
      row.folder ? h("a", { class: "name", href: address(bucket, row.key) }, row.name)
        : opens ? h("a", { class: "name", href: located(objectPath(bucket, row.key)), onclick: open }, row.name) : h("span", { class: "name" }, row.name),
      facts, menu(`Actions for ${row.name}`, () => rowActions(row))];
  }

  /** @param {Set<string>} actions @returns {boolean} whether undelete can work, which copies while versioning is suspended */
  const mayUndelete = (actions) => actions.has("delete-versions") || (keeps === "suspended" && actions.has("write") && actions.has("read-versions"));

  /**
   * rowActions asks about the row's own key, since a policy can treat it unlike the rest of its folder.
   * @param {{key: string, name: string, folder?: boolean}} row
   * @returns {Promise<import("./dom.js").MenuItem[]>}
   */
  async function rowActions(row) {
    const [{ may: own }] = await Promise.all([permissionsOf(row.key), permitted]);
    const moves = !frozen && own.has(row.folder ? "move-folder" : "move"), file = !frozen && !row.folder;
    return [
      own.has("download-folder") && ["Download as zip", () => downloadZip(bucket, row.key).catch(complain)],
      !row.folder && own.has("download") && ["Download", () => download(bucket, row)],
      !row.folder && own.has("read") && ["Share…", () => share(bucket, row, login.required).catch(complain)],
      moves && may.has("write") && ["Rename…", () => rename(row)],
      moves && hasTarget && ["Move…", () => relocate([row], "move").catch(complain)],
      own.has("read") && hasTarget && ["Copy…", () => relocate([row], "copy").catch(complain)],
      frozen && own.has("restore-snapshots") && ["Restore…", () => restoreSnapshot(bucket, row.key.split("/")[1], originalOf(row.key))],
      file && keeps && own.has("list-versions") && own.has("read-versions") && ["Versions…", () => versions(bucket, row, own.has("write"), changed).catch(complain)],
      file && own.has("read") && ["Type, metadata, tags…", () => describe(bucket, row, own, changed).catch(complain)],
      !frozen && own.has("delete") && ["Delete…", () => remove([row]), true],
    ];
  }

  // showTools offers what can be done: with the folder, or with what is selected in it.
  function showTools(everything = listing?.done && picked.size === (listing.read ?? listing.length)) {
    const rows = [...picked.values()];
    all.checked = Boolean(selecting || (rows.length && everything));
    all.indeterminate = rows.length > 0 && !all.checked;
    const cancel = h("button", { class: "plain", onclick: clear }, "Clear the selection");
    if (selecting) return tools.replaceChildren(h("strong", {}, "Selecting…"), cancel);
    if (!rows.length) {
      if (search.parentNode !== tools) tools.replaceChildren(search);
      while (search.nextSibling) search.nextSibling.remove(); // the filter keeps the focus
      return tools.append(...(deleted || !mayUpload() ? []
        : [may.has("create-file") && pick("Upload files", "primary"), pick("Upload a folder", "wide-only", { webkitdirectory: true }),
          may.has("create-folder") && h("button", { onclick: newFolder }, "New folder")].flat().filter(Boolean)));
    }
    const moves = !frozen && hasTarget && may.has(rows.some((row) => row.folder) ? "move-folder" : "move");
    const actions = deleted ? [mayUndelete(may) && h("button", { class: "primary", onclick: () => restore([...picked.keys()]) }, "Restore")] : [
      moves && h("button", { onclick: () => relocate(rows, "move").catch(complain) }, "Move…"),
      hasTarget && may.has("read") && h("button", { onclick: () => relocate(rows, "copy").catch(complain) }, "Copy…"),
      !frozen && may.has("delete") && h("button", { class: "danger-text", onclick: () => remove(rows) }, "Delete…"),
    ];
    tools.replaceChildren(h("strong", {}, `${number(rows.length)} selected`), ...actions.filter(Boolean), cancel);
  }
  function clear() {
    selecting?.abort();
    selecting = null;
    picked.clear();
    showTools();
    list.redraw();
  }

  function add(files) {
    upload(bucket, folder, files, changed).catch(complain);
  }

  async function newFolder() {
    await ask({ title: "New folder", action: "Create", fields: [field("Name", { name: "name", required: true, pattern: "[^\\/]+", title: "a name without /", maxlength: 255 })],
      submit: ({ name }) => send("PUT", objectPath(bucket, `${folder}${name}/`)) });
    changed();
  }

  async function rename(row) {
    const done = await ask({ title: `Rename ${row.name}`, action: "Rename", fields: [field("New name", { name: "name", value: row.name, required: true, pattern: "[^\\/]+", title: "a name without /" })],
      submit: ({ name }) => send("POST", `${objectPath(bucket, row.key)}?rename`, { key: toWire(folder + fromField(name, row.name) + (row.folder ? "/" : "")), no_replace: true }) });
    if (done) changed();
  }

  // relocate moves or copies to another folder. Moving a folder is one step, whatever its size; copying one goes through its objects.
  async function relocate(rows, how) {
    const buckets = await writableBuckets();
    const what = rows.length === 1 ? rows[0].name : `${rows.length} items`;
    const targetOf = (to) => fromField(to.folder, folder).replace(/^\/+|\/+$/g, "").replace(/.$/, "$&/");
    const submit = (to) => { // a copy would meet its own copies, without end
      if (to.bucket === bucket && rows.some((r) => r.folder && targetOf(to).startsWith(r.key))) throw new Problem(0, { message: "a folder cannot be moved or copied into itself", hint: "choose another one" });
    };
    const to = await ask({ submit, title: `${how === "move" ? "Move" : "Copy"} ${what}`, action: how === "move" ? "Move" : "Copy", fields: [
      field("Bucket", { name: "bucket", value: bucket, options: buckets.map((name) => [name, name]) }),
      field("Folder", { name: "folder", value: frozen ? originalOf(folder) : folder, placeholder: "the top of the bucket" }, "Such as photos/2026. It is created if needed."),
    ] });
    if (!to) return;
    const target = targetOf(to);
    const all = async function* (signal) {
      for (const row of rows) {
        if (how === "move" || !row.folder) yield [row.key, target + row.name + (row.folder ? "/" : "")];
        else for await (const o of walk(bucket, row.key, signal)) yield [o.key, `${target}${row.name}/${o.key.slice(row.key.length)}`];
      }
    };
    const move = ([from, key]) => send("POST", `${objectPath(bucket, from)}?rename`, { bucket: to.bucket, key: toWire(key), no_replace: true });
    await (how === "move" ? forEach(`Move ${what}`, "moved", all, move) : copy(what, all, to.bucket));
    picked.clear();
    showTools();
    changed();
  }

  // copy replaces nothing without a question. pairs are [from, to].
  async function copy(what, pairs, toBucket, over = false) {
    const taken = [], headers = over ? {} : { "If-None-Match": "*" };
    const makeFolder = (from, key) => (toWire(key) === key ? send("PUT", objectPath(toBucket, key))
      : send("POST", `${objectPath(bucket, from)}?copy`, { bucket: toBucket, key: toWire(key) })); // PUT refuses a new key that is not UTF-8
    const one = ([from, key]) => key.endsWith("/") ? makeFolder(from, key)
      : send("POST", `${objectPath(bucket, from)}?copy`, { bucket: toBucket, key: toWire(key) }, { headers }).catch((error) => {
        if (error.status !== 412) throw error;
        taken.push([from, key]);
        return false;
      });
    if (!(await forEach(`Copy ${what}`, "copied", pairs, one)) || !taken.length) return;
    const title = taken.length === 1 ? `${taken[0][1]} already exists` : `${taken.length} names already exist`;
    if (await ask({ title, action: "Replace", danger: true })) await copy(what, () => taken.values(), toBucket, true);
  }

  // remove deletes objects and all that is in folders: what is inside first, then the folders from below.
  async function remove(rows) {
    const what = rows.length === 1 ? rows[0].name : `${rows.length} items`;
    const inside = rows.some((r) => r.folder) ? " Folders are deleted with their contents." : "";
    if (!(await ask({ title: `Delete ${what}?`, action: "Delete", danger: true, 
      fields: [h("p", {}, `${keeps === "enabled" ? "The bucket keeps versions, so it can be restored." : "This cannot be undone."}${inside}`)] }))) return;
    const folders = [], gone = [];
    const objects = async function* (signal) {
      for (const row of rows) {
        if (!row.folder) yield row.key;
        else for await (const o of walk(bucket, row.key, signal)) {
          if (o.key.endsWith("/")) folders.push(o.key);
          else yield o.key;
        }
      }
    };
    const one = (key) => send("DELETE", objectPath(bucket, key)).then(() => key.endsWith("/") || gone.push(key), (error) => { if (error.status !== 404) throw error; });
    if (await forEach(`Delete ${what}`, "deleted", objects, one)) {
      try {
        for (const key of folders.reverse()) await one(key);
      } catch (error) {
        complain(error);
      }
    }
    picked.clear();
    showTools();
    changed();
    if (keeps === "enabled" && gone.length) {
      say(`${count(gone.length, "file")} deleted.`, false, mayUndelete(may) && (() => restore(gone)));
    }
  }

  /** @param {string[]} keys of deleted files */
  async function restore(keys) {
    await forEach(`Restore ${keys.length === 1 ? keys[0].slice(folder.length) : count(keys.length, "file")}`, "restored", async function* () { yield* keys; }, (key) => undelete(bucket, key));
    clear();
    changed();
  }

  const hint = h("p", {});
  const parts = folder.split("/").slice(0, -1);
  const crumbs = h("nav", { class: "crumbs", "aria-label": "Current folder" }, h("a", { href: "#files" }, "Files"),
    [bucket, ...parts].map((name, i) => h("a", { href: address(bucket, parts.slice(0, i).map((p) => p + "/").join("")), "aria-current": i === parts.length && "location" }, name)));
  const place = h("div", { class: "bar place" }, crumbs);
  const element = h("div", { class: "folder" }, h("h1", { class: "unseen" }, parts.at(-1) ?? bucket),
    place, tools, heading, list.element, empty,
    h("div", { class: "below note" }, total, holds, hint));
  search.addEventListener("input", changed);

  const over = (event) => {
    if (!event.dataTransfer?.types.includes("Files")) return;
    event.preventDefault();
    element.classList.toggle("dropping", event.type === "dragover" && mayUpload());
    if (event.type !== "drop") return;
    const files = dropped(event.dataTransfer); // which can be read only during the event
    permitted.then(() => (mayUpload() ? add(files) : say("Files cannot be uploaded here.", true)));
  };
  for (const type of ["dragover", "dragleave", "drop"]) addEventListener(type, over);
  document.addEventListener("files-changed", changed);
  showTools();
  showColumns();
  load();
  const permitted = loadPermissions().catch(complain);
  return { element, close: () => {
    listing.close();
    selecting?.abort();
    list.close();
    clearTimeout(timer);
    for (const type of ["dragover", "dragleave", "drop"]) removeEventListener(type, over);
    document.removeEventListener("files-changed", changed);
  } };
}

export function download(bucket, row) {
  h("a", { href: located(objectPath(bucket, row.key)), download: row.name }).click();
}

/**
 * downloadZip has the browser save a folder as the server streams it. It first requests the response's
 * header, because a browser does not show why a download was refused.
 * @param {string} bucket
 * @param {string} folder
 * @returns {Promise<void>}
 */
async function downloadZip(bucket, folder) {
  const href = `/buckets/${encodeURIComponent(bucket)}/zip?prefix=${encodeKey(folder)}`;
  const ending = new AbortController(), view = job(`Zip ${folder || bucket}`, { cancel: () => ending.abort() });
  view.show(null, "Listing the folder…");
  try {
    await (await request("GET", href, ending)).body.cancel();
  } finally {
    view.finish("");
    view.close();
  }
  h("a", { href: located(href), download: "" }).click();
}

/** @param {{length: number, done: boolean, read?: number}} listing @returns {string} how many rows it has */
function totalText({ length, done, read }) {
  if (read === undefined) return `${count(length, "item")}${done ? "" : " and more"}`;
  if (!done) return `Sorting: ${count(read, "item")} read…`;
  return read > length ? `The first ${number(length)} of ${count(read, "item")}` : count(length, "item");
}
