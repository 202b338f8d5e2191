// Buckets, users and their keys, and what they may do.
import { generateKey, showKey } from "./account.js";
import { get, permissions, permissionsIn, send } from "./api.js";
import { bucketActions, createBucket, storageLabels, usageLabels } from "./buckets.js";
import { ask, complain, field, h, menu, say, table } from "./dom.js";
import { address } from "./files.js";
import { bytes, count, when } from "./format.js";
import { editLimits, limitsText, subjectText } from "./limits.js";

export function accessView(_, login) {
  const buckets = h("div", { class: "all-buckets" }), users = h("div", {}), limits = h("div", {});
  const usage = usageLabels();
  const create = h("button", { hidden: true, onclick: () => createBucket(load) }, "New bucket");
  const add = h("button", { hidden: true, onclick: () => addUser(may.has("create-key"), load) }, "New user");
  /** @type {Set<string>} */
  let may = new Set();
  const load = () => permissions().then((allowed) => {
    may = allowed.may;
    create.hidden = !may.has("create-bucket");
    add.hidden = false;
    return Promise.all([showBuckets(buckets, usage, allowed.buckets, login.required, load), showUsers(users, may.has("create-key"), load), showLimits(limits, load)]);
  }).catch(complain);
  load();
  const element = h("div", { class: "admin" }, h("h1", {}, "Administration"),
    h("div", { class: "bar head" }, h("h2", {}, "Buckets"), create), buckets,
    h("div", { class: "bar head" }, h("h2", {}, "Users"), add), users,
    h("div", { class: "bar head" }, h("h2", {}, "Limits")), limits);
  return { element, close: usage.close };
}

/** @param {HTMLElement} place @param {ReturnType<typeof usageLabels>} usage @param {import("./api.js").BucketPermissions[]} allowed @param {boolean} guarded the node requires credentials @param {() => void} load */
async function showBuckets(place, usage, allowed, guarded, load) {
  const stored = storageLabels(true);
  const [{ buckets }, { mirrors }] = await Promise.all([get("/buckets"), get("/cluster/mirrors")]);
  if (!buckets.length) return place.replaceChildren(h("p", { class: "note" }, "No buckets yet."));
  const access = new Map(allowed.map((b) => [b.name, b])), mirrorOf = new Map(mirrors.map((m) => [m.bucket, m]));
  const exposure = (b) => (guarded ? exposureOf(access.get(b.name)) : "public"), having = (label) => buckets.filter((b) => exposure(b) === label).length;
  const open = having("public"), byObject = having("objects can be public"), unknown = having("unknown"), alone = buckets.filter((b) => !isMirrored(mirrorOf.get(b.name))).length;
  const summary = [
    `Of ${count(buckets.length, "bucket")}, ${open || "none"} ${open > 1 ? "are" : "is"} ${!open && byObject + unknown ? "known to be " : ""}public,`,
    `and ${alone ? `${alone} ${alone > 1 ? "have" : "has"} no mirror` : "each has a mirror"}.`,
    byObject && `In ${count(byObject, open ? "other bucket" : "bucket")}, an object's own ACL can make it public, which this page does not check.`,
    unknown && `You may not read the policy of ${count(unknown, "bucket")}.`,
    !guarded && "This node does not require credentials.",
  ].filter(Boolean).join(" ");
  place.replaceChildren(h("p", { class: "note" }, summary), table(["Name", "Owner", "Access", "Mirror", "Holds", "Storage", "Quota", "Created", ""], buckets.map((b) => [
    h("a", { href: address(b.name) }, b.name), b.owner || "–", exposure(b) === "public" ? h("span", { class: "badge warn" }, "public") : exposure(b), mirrorLabel(mirrorOf.get(b.name)),
    usage.label(b.name), h("span", {}, stored(b.storage), keptText(b)), quotaText(b.quota), when(b.created),
    menu(`Actions for ${b.name}`, async () => bucketActions(b.name, (await permissionsIn(b.name)).may, load)),
  ])));
}

/** @param {import("./api.js").BucketPermissions} [b] @returns {string} "private" only if nothing in the bucket can be public */
function exposureOf(b) {
  if (b?.public) return "public";
  if (b?.public_acls === undefined) return "unknown";
  return b.public_acls ? "objects can be public" : "private";
}

/** @param {import("./mirrors.js").Mirror} [m] @returns {boolean} false also for a promoted target, which nothing copies, and one whose source is gone */
const isMirrored = (m) => Boolean(m) && m.state !== "promoted" && !m.source_gone;

/** @param {import("./mirrors.js").Mirror} [m] @returns {HTMLElement} */
function mirrorLabel(m) {
  if (!isMirrored(m)) return h("span", { class: "badge warn" }, "no mirror");
  const trouble = m.failing ? "failing" : m.behind ? "behind" : !m.snapshot && "first copy";
  return h("span", {}, ["sending", "demoting"].includes(m.state) ? `to ${m.remote}` : "target", trouble && h("span", { class: `badge ${m.failing ? "bad" : "warn"}` }, trouble));
}

/**
 * showLimits lists the default, each rule of a provider, and the users that have limits of their own.
 * @param {HTMLElement} place
 * @param {() => void} load
 */
async function showLimits(place, load) {
  const [{ stored }, { providers }] = await Promise.all([get("/limits"), get("/providers")]);
  const rules = providers.flatMap((p) => (p.rules ?? []).map(({ claims }) => ({ provider: p.name, claims })));
  const rows = new Map([{ user: "*" }, ...rules, ...stored].map((s) => [subjectText(s), s])); // a stored one replaces its placeholder
  place.replaceChildren(h("p", { class: "note" }, "A user's own limit comes first, then the highest of its provider's rules, then the default."),
    table(["For", "Set", ""], [...rows].map(([name, { limits, ...subject }]) => [name, limitsText(limits) || "–",
      h("button", { "aria-label": `Edit the limits of ${name}`, onclick: () => changeLimits(subject, load) }, "Edit…")])));
}

/** @param {import("./limits.js").Subject} subject @param {() => void} load */
function changeLimits(subject, load) {
  editLimits(subject).then((saved) => saved && load(), complain);
}

// keptText continues a storage label.
function keptText({ compression, encryption }) {
  return [compression === "none" ? "not compressed" : compression, encryption && "encrypted"].filter(Boolean).map((text) => `, ${text}`).join("");
}

function quotaText({ bytes: size, files } = {}) {
  return [size && bytes(size), files && count(files, "file")].filter(Boolean).join(", ") || "–";
}

async function showUsers(place, createsKeys, load) {
  const { users } = await get("/users");
  place.replaceChildren(users.length ? table(["Name", "Access keys", "Permissions", "Limits", ""], users.map((u) => [
    u.name, h("ul", {}, u.keys.map((k) => h("li", {}, h("code", {}, k.access_key), h("span", { class: "note" }, ` since ${when(k.created)}`)))),
    u.name === "root" ? "everything" : h("ul", {}, u.grants.map((g) => h("li", {}, grantText(g)))),
    limitsText(u.limits) || "–",
    menu(`Actions for ${u.name}`, () => userActions(u, createsKeys, load)),
  ])) : h("p", { class: "note" }, "No users: this node does not require credentials. Create users before other machines can reach it, and start it with --require-auth."));
}

function grantText({ bucket, role }) {
  const what = { read: "read", write: "read and write", owner: "everything", mirror: "read and mirror" }[role] ?? role;
  return `${what} in ${bucket === "*" ? "all buckets" : bucket}`;
}

function userActions(u, createsKeys, load) {
  const limits = ["Limits…", () => changeLimits({ user: u.name }, load)];
  if (u.name === "root") return [limits, ["How to change root's keys", () => say("Root's keys are changed with BUCKETDB_ROOT_USER and BUCKETDB_ROOT_PASSWORD at a node's start.")]];
  return [createsKeys && ["New access key…", () => newKey(u.name).then(load, complain)], ["Grant access…", () => grant(u.name, load)], limits,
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

async function addUser(createsKeys, load) {
  const made = await ask({ title: "New user", action: "Create", fields: [field("Name", { name: "name", required: true })], submit: (user) => send("POST", "/users", user) });
  if (!made) return;
  load();
  if (!createsKeys) return say(`${made.name} has no access key yet, because temporary credentials cannot create one.`);
  await newKey(made.name).catch(complain);
  load();
}

// newKey makes an access key and shows its secret, which nobody can do again.
async function newKey(user) {
  const key = generateKey();
  await send("POST", `/users/${encodeURIComponent(user)}/keys`, key);
  await ask({ title: `The new key of ${user}`, action: "Done", fields: [h("p", {}, "The secret is shown only once. Save it now."), ...showKey(key, `${user}.credentials`)] });
}

async function grant(user, load) {
  const { buckets } = await get("/buckets");
  const done = await ask({ title: `Grant access to ${user}`, action: "Grant", fields: [
    field("Bucket", { name: "bucket", options: [...buckets.map((b) => [b.name, b.name]), ["*", "All buckets, and the state of the cluster"]] }),
    field("Role", { name: "role", options: [["read", "Read"], ["write", "Read and write"], ["owner", "Owner: everything"], ["mirror", "Mirror: read, and receive from another cluster"]] }),
  ], submit: (values) => send("PUT", `/users/${encodeURIComponent(user)}/grants`, values) });
  if (done) load();
}
