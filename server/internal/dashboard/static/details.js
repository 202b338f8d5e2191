// What can be done with one object besides moving it: links for others, its type, metadata and tags.
import { get, located, objectPath, request, send } from "./api.js";
import { ask, field, h, say } from "./dom.js";
import { bytes, when } from "./format.js";
import { encodeKey, fromWire, toWire } from "./keys.js";
import { editSettings, requireUnchanged } from "./settings.js";

const lives = [["3600", "An hour"], ["86400", "A day"], ["604800", "A week"]];

// share makes a link with which anybody may read an object. It ends, unless the node asks nobody for credentials.
export async function share(bucket, row, ends) {
  let link = null;
  const make = async ({ life }) => { link = await send("POST", `${objectPath(bucket, row.key)}?share=${life}`); };
  if (!ends) await make({ life: lives[0][0] });
  else await ask({ title: `Share ${row.name}`, action: "Create a link", submit: make,
    fields: [h("p", {}, "Anyone with the link can read this file, and nothing else."), field("Valid for", { name: "life", value: "86400", options: lives })] });
  if (!link) return;
  const input = field("Link", { name: "link", value: new URL(located(link.path), location.href).href, readonly: true, onfocus: (event) => event.target.select() },
    link.expires ? `It is valid until ${when(link.expires)}, or until your access key or session is revoked.` : "This node does not require credentials: the link is the file's plain address, and does not expire.");
  const warnings = link.shortened ? [h("p", { class: "notice", role: "alert" }, "The link ends earlier than you asked, with your session. A longer one needs a permanent access key.")] : [];
  await ask({ title: `Share ${row.name}`, action: "Copy the link", fields: [...warnings, input], submit: () => copy(input.querySelector("input")) });
}

// copy takes a field's text to the clipboard. Pages without TLS have no other way than the old one.
async function copy(input) {
  input.select();
  if (navigator.clipboard) await navigator.clipboard.writeText(input.value);
  else if (!document.execCommand("copy")) throw new Error("this browser does not let the page copy: copy the text yourself");
  say("The link is copied.");
}

const fromBase64 = (value) => new TextDecoder().decode(Uint8Array.from(atob(value), (c) => c.charCodeAt(0)));
const tagsAttribute = "trusted.bucketdb.tags"; // S3's, as a URL's query

// describe changes an object's type, metadata and tags. What stays as it was is not sent: an object that
// is locked takes other tags all the same, and tags that the reader may not see are not lost. may has the user's actions on the object.
export async function describe(bucket, row, may, done) {
  const writes = may.has("write"), tagsIt = may.has("tag");
  const path = objectPath(bucket, row.key);
  async function read() {
    const { content_type: type = "", meta = {}, xattrs = [] } = await get(`${path}?attributes`);
    return { type, meta, tags: [...new URLSearchParams(fromBase64(xattrs.find((x) => x.name === tagsAttribute)?.value ?? ""))] };
  }
  const text = (pairs) => pairs.map(([name, value]) => `${name}: ${value}`).join("\n");
  /** @type {string[][] | undefined} the tags that this dialog has stored, in a save whose other part may have failed */
  let storedTags;
  const changed = await editSettings({ title: `Type, metadata and tags of ${row.name}`, read, action: () => (writes || tagsIt) && "Save", fields: ({ type, meta, tags }) => [
    field("Type", { name: "type", value: type, readonly: !writes, placeholder: writes && "such as image/jpeg" }, "Browsers use it to display the file."),
    field("Metadata", { name: "meta", value: text(Object.entries(meta)), rows: 4, readonly: !writes, placeholder: writes && "author: Ana" }, "One per line, as name: value."),
    field("Tags", { name: "tags", value: text(tags), rows: 4, readonly: !tagsIt, placeholder: tagsIt && "project: apollo" }, "Up to ten, in the same format. Lifecycle rules and S3 policies can match them."),
  ], async save({ type, meta, tags }, { values, shown, latest }) {
    const next = { content_type: type?.trim(), meta: meta === undefined ? undefined : parse(meta) };
    const tagged = tags === undefined && !storedTags ? undefined : parseTags(values.tags, shown.tags);
    const now = await latest();
    if (meta !== undefined) requireUnchanged("the metadata", shown.meta, now.meta);
    if (tagged !== undefined) {
      requireUnchanged("the tags", storedTags ?? shown.tags, now.tags);
      await request("PUT", `${path}?xattr=${tagsAttribute}`, { body: tagged });
      storedTags = (await latest()).tags;
    }
    if (type !== undefined || meta !== undefined) await send("PATCH", `${path}?attributes`, next);
  } });
  if (changed) done();
}

// versions shows what an object was before, and brings one of that back if the user may write it.
export async function versions(bucket, row, mayRestore, done) {
  const list = [];
  for (let cursor = ""; cursor !== null && list.length < 200;) {
    const page = await get(`/buckets/${encodeURIComponent(bucket)}/versions?prefix=${encodeKey(row.key)}${cursor && `&cursor=${encodeURIComponent(cursor)}`}`);
    list.push(...page.versions.filter((v) => fromWire(v.object.key) === row.key && !v.marker));
    cursor = fromWire(page.versions.at(-1)?.object.key ?? "") === row.key ? (page.cursor ?? null) : null;
  }
  const choices = list.map((v) => [v.id, `${when(v.object.last_modified ?? v.object.modified)}, ${bytes(v.object.size)}${v.latest ? " (now)" : ""}`]);
  const path = (id) => `${objectPath(bucket, row.key)}?version=${encodeURIComponent(id)}`;
  const link = h("a", { download: row.name }, "Download it");
  const show = (event) => { link.href = located(path(event.target.value)); };
  link.href = located(path(choices[0][0]));
  const back = await ask({ title: `Versions of ${row.name}`, action: mayRestore && "Restore", fields: [
    field("Version of", { name: "id", value: choices[0][0], options: choices, onchange: show }, mayRestore && "The current content is also kept as a version."), h("p", {}, link)],
  submit: ({ id }) => send("POST", `${objectPath(bucket, row.key)}?copy&version=${encodeURIComponent(id)}`, { key: toWire(row.key) }) });
  if (back) done();
}

const linesOf = (text) => text.split("\n").map((l) => l.trim()).filter(Boolean);

function parse(text) {
  const meta = {};
  for (const line of linesOf(text)) {
    const [name, value] = split(line, /^([^:]+):(.*)$/);
    meta[name.toLowerCase()] = value;
  }
  return meta;
}

// parseTags makes a query of them. Their names may have colons, and end at one with a space behind it, if there is any; a line that was there means what it did.
function parseTags(text, before) {
  return String(new URLSearchParams(linesOf(text).map((line) => before.find(([name, value]) => `${name}: ${value}`.trim() === line) ?? split(line, /^(.+?):(?:\s+(.*))?$/, /^([^:]+):(.*)$/))));
}

function split(line, ...ways) {
  const found = ways.map((way) => way.exec(line)).find(Boolean);
  if (!found) throw new Error(`“${line}” is not written as name: value`);
  return [found[1].trim(), (found[2] ?? "").trim()];
}
