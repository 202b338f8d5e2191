// Buckets, users and their keys, and what they may do.
import { get, send } from "./api.js";
import { changeCompression, changeEncryption, changeQuota, changeStorage, changeVersioning, createBucket, deleteBucket, storageLabels, usageLabels } from "./buckets.js";
import { ask, complain, field, h, menu, say, table } from "./dom.js";
import { address } from "./files.js";
import { bytes, count, when } from "./format.js";
import { changeLifecycle } from "./lifecycle.js";
import { editPolicy } from "./policy.js";

export function accessView() {
  const buckets = h("div", {}), users = h("div", {});
  const usage = usageLabels();
  const load = () => Promise.all([showBuckets(buckets, usage, load), showUsers(users, load)]).catch(complain);
  load();
  const element = h("div", {}, h("h1", {}, "Administration"),
    h("div", { class: "bar head" }, h("h2", {}, "Buckets"), h("button", { onclick: () => createBucket(load) }, "New bucket")), buckets,
    h("div", { class: "bar head" }, h("h2", {}, "Users"), h("button", { onclick: () => addUser(load) }, "New user")), users);
  return { element, close: usage.close };
}

async function showBuckets(place, usage, load) {
  const stored = storageLabels(true);
  const { buckets } = await get("/buckets");
  place.replaceChildren(buckets.length ? table(["Name", "Owner", "Holds", "Storage", "Quota", "Created", ""], buckets.map((b) => [
    h("a", { href: address(b.name) }, b.name), b.owner || "–", usage.label(b.name), h("span", {}, stored(b.storage), keptText(b)), quotaText(b.quota), when(b.created),
    menu(`Actions for ${b.name}`, () => [["Change storage…", () => changeStorage(b, load)], ["Compression…", () => changeCompression(b, load)], ["Quota…", () => changeQuota(b.name, load).catch(complain)],
      ["Versions…", () => changeVersioning(b, load)], ["Encryption…", () => changeEncryption(b, load)], ["Lifecycle…", () => changeLifecycle(b.name, load).catch(complain)],
      ["Policy…", () => editPolicy(b.name).catch(complain)], ["Delete…", () => deleteBucket(b.name, load), true]]),
  ])) : h("p", { class: "note" }, "No buckets yet. Create one to begin."));
}

// keptText continues a storage label.
function keptText({ compression, encryption }) {
  return [compression === "none" ? "not compressed" : compression, encryption && "encrypted"].filter(Boolean).map((text) => `, ${text}`).join("");
}

function quotaText({ bytes: size, files } = {}) {
  return [size && bytes(size), files && count(files, "file")].filter(Boolean).join(", ") || "–";
}

async function showUsers(place, load) {
  const { users } = await get("/users");
  place.replaceChildren(users.length ? table(["Name", "Access keys", "Permissions", "Limits", ""], users.map((u) => [
    u.name, h("ul", {}, u.keys.map((k) => h("li", {}, h("code", {}, k.access_key), h("span", { class: "note" }, ` since ${when(k.created)}`)))),
    u.name === "root" ? "everything" : h("ul", {}, u.grants.map((g) => h("li", {}, grantText(g)))),
    limitsText(u.limits),
    menu(`Actions for ${u.name}`, () => userActions(u, load)),
  ])) : h("p", { class: "note" }, "No users: this node does not require credentials. Create users before other machines can reach it, and start it with --require-auth."));
}

/**
 * @param {{buckets?: number, quota_bytes?: number, quota_files?: number, quota_snapshot_bytes?: number, public?: boolean,
 *   requests_per_second?: number, bytes_per_second?: number}} [l]
 * @returns {string}
 */
function limitsText(l = {}) {
  const quota = [l.quota_bytes && bytes(l.quota_bytes), l.quota_files && count(l.quota_files, "file"),
    l.quota_snapshot_bytes && `${bytes(l.quota_snapshot_bytes)} of snapshots`].filter(Boolean).join(", ");
  const buckets = l.buckets === 0 ? ["no new buckets"] : [l.buckets && count(l.buckets, "bucket"), quota && `${quota} in a new bucket`];
  return [...buckets, l.public === false && "nothing public", l.requests_per_second && `${count(l.requests_per_second, "request")}/s`,
    l.bytes_per_second && `${bytes(l.bytes_per_second)}/s`].filter(Boolean).join("; ") || "–";
}

function grantText({ bucket, role }) {
  const what = { read: "read", write: "read and write", owner: "everything", mirror: "read and mirror" }[role] ?? role;
  return `${what} in ${bucket === "*" ? "all buckets" : bucket}`;
}

function userActions(u, load) {
  if (u.name === "root") return [["How to change root's keys", () => say("Root's keys are changed with BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD at a node's start.")]];
  return [["New access key…", () => newKey(u.name).then(load, complain)], ["Grant access…", () => grant(u.name, load)],
    ...u.grants.map((g) => [`Revoke: ${grantText(g)}`, () => act(() => send("PUT", `/users/${encodeURIComponent(u.name)}/grants`, { bucket: g.bucket, role: "none" }), load)]),
    ...u.keys.map((k) => [`Revoke the key ${k.access_key}…`, () => sure(`Revoke the access key ${k.access_key}?`, "Programs that use it are refused from now on.", "Revoke",
      () => send("DELETE", `/users/${encodeURIComponent(u.name)}/keys/${encodeURIComponent(k.access_key)}`), load), true]),
    ["Delete the user…", () => sure(`Delete ${u.name}?`, "All keys and grants are revoked. Buckets are kept.", "Delete", () => send("DELETE", `/users/${encodeURIComponent(u.name)}`), load), true]];
}

async function act(change, load) {
  try {
    await change();
    load();
  } catch (error) {
    complain(error);
  }
}

// sure asks before something that cannot be undone.
export async function sure(title, text, action, submit, done) {
  if (await ask({ title, action, danger: true, fields: [h("p", {}, text)], submit })) done();
}

async function addUser(load) {
  const made = await ask({ title: "New user", action: "Create", fields: [field("Name", { name: "name", required: true })], submit: (user) => send("POST", "/users", user) });
  if (!made) return;
  load();
  await newKey(made.name).catch(complain);
  load();
}

// newKey makes an access key and shows its secret, which nobody can do again.
async function newKey(user) {
  const key = { access_key: "BD" + random(18), secret_key: random(40) };
  await send("POST", `/users/${encodeURIComponent(user)}/keys`, key);
  const text = `access_key = ${key.access_key}\nsecret_key = ${key.secret_key}\n`;
  const save = h("a", { class: "button", href: `data:text/plain,${encodeURIComponent(text)}`, download: `${user}.credentials` }, "Save as a file");
  await ask({ title: `The new key of ${user}`, action: "Done", fields: [h("p", {}, "The secret is shown only once. Save it now."), h("pre", { class: "secret", tabindex: 0 }, text), save] });
}

// random is text of 5 bits a letter, from the browser's source for secrets.
function random(length) {
  return Array.from(crypto.getRandomValues(new Uint8Array(length)), (b) => "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"[b & 31]).join("");
}

async function grant(user, load) {
  const { buckets } = await get("/buckets");
  const done = await ask({ title: `Grant access to ${user}`, action: "Grant", fields: [
    field("Bucket", { name: "bucket", options: [...buckets.map((b) => [b.name, b.name]), ["*", "All buckets, and the state of the cluster"]] }),
    field("Role", { name: "role", options: [["read", "Read"], ["write", "Read and write"], ["owner", "Owner: everything"], ["mirror", "Mirror: read, and receive from another cluster"]] }),
  ], submit: (values) => send("PUT", `/users/${encodeURIComponent(user)}/grants`, values) });
  if (done) load();
}
