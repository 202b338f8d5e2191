// How buckets keep their data.
import { get, permissions, send } from "./api.js";
import { ask, complain, field, h } from "./dom.js";
import { bytes, count, number } from "./format.js";
import { changeLifecycle } from "./lifecycle.js";
import { editPolicy } from "./policy.js";
import { editSettings } from "./settings.js";

// storageOf says it in words.
export function storageOf({ type, copies, data, parity }) {
  return type === "rs" ? `${data}+${parity} shards` : copies === 1 ? "one copy" : `${copies} copies`;
}

/**
 * storageLabels makes elements that say how a bucket is stored. A cluster keeps at most one copy on
 * each node, so they are corrected once the number of nodes is known.
 * @param {boolean} seesCluster whether the user may list the nodes
 * @returns {(storage: object) => HTMLElement}
 */
export function storageLabels(seesCluster) {
  const members = seesCluster
    ? get("/cluster/nodes").then(({ nodes }) => nodes.filter((n) => n.state !== "removed").length, () => null)
    : Promise.resolve(null);
  return (storage) => {
    const several = storage.type !== "rs" && storage.copies > 1;
    const element = h("span", {}, `${several ? "up to " : ""}${storageOf(storage)}`);
    if (several) {
      members.then((nodes) => {
        if (nodes) element.textContent = nodes < storage.copies ? `${storageOf({ copies: nodes })} (${storage.copies} with more nodes)` : storageOf(storage);
      });
    }
    return element;
  };
}

// held is what a bucket has, and how much it may have.
export function held({ bytes: size, files }, quota = {}) {
  const of = (now, most) => (most ? `${now} of ${most}` : now);
  return `${of(bytes(size), quota.bytes && bytes(quota.bytes))} in ${of(number(files), quota.files && number(quota.files))} files and folders`;
}

/**
 * usageLabels makes elements that show a bucket's size and number of objects. Each sum involves every
 * partition, so a label requests it only when it scrolls into view.
 * @returns {{label: (bucket: string) => HTMLElement, close: () => void}}
 */
export function usageLabels() {
  const ending = new AbortController();
  const visible = new IntersectionObserver((entries) => {
    for (const { target } of entries.filter((entry) => entry.isIntersecting)) {
      visible.unobserve(target);
      get(`/buckets/${encodeURIComponent(target.dataset.bucket)}`, ending).catch(() => ({})).then(({ usage }) => {
        target.textContent = usage ? `${bytes(usage.bytes)} · ${count(usage.files, "object", "objects and folders")}` : "size unknown";
      });
    }
  });
  function label(bucket) {
    const element = h("span", { class: "usage", "data-bucket": bucket, title: "Including old versions, before copies and compression" }, "…");
    visible.observe(element);
    return element;
  }
  return { label, close: () => { visible.disconnect(); ending.abort(); } };
}

const usualSchemes = [
  ["replicated:3", "Three copies, on three nodes"],
  ["replicated:2", "Two copies, on two nodes"],
  ["replicated:1", "One copy, lost with its disk"],
  ["rs:2:1", "2+1 shards: 1.5 times its size, survives one of three nodes"],
  ["rs:4:2", "4+2 shards: 1.5 times its size, survives two of six nodes"],
  ["rs:8:3", "8+3 shards: 1.4 times its size, survives three of eleven nodes"],
];

function parse(text) {
  const [type, a, b] = text.split(":");
  return type === "rs" ? { type, data: Number(a), parity: Number(b) } : { type, copies: Number(a) };
}

/** @returns {Promise<string[][]>} the usual schemes for which the cluster has enough nodes */
async function possibleSchemes() {
  const written = (value) => value.replace(/(\d):/, "$1+");
  const { storage } = await permissions(`?storage=${encodeURIComponent(usualSchemes.map(([value]) => written(value)).join())}`);
  return usualSchemes.filter(([value]) => storage?.includes(written(value)) ?? true);
}

// storageField offers some schemes, and the present one where it is another. A new bucket has none yet.
function storageField(schemes, now) {
  const value = now ? (now.type === "rs" ? `rs:${now.data}:${now.parity}` : `replicated:${now.copies}`) : "";
  const options = schemes.some(([v]) => v === value) ? schemes : [[value, now ? `Current: ${storageOf(now)}` : "The cluster's default"], ...schemes];
  return field("Storage scheme", { name: "storage", value, options },
    `It can be changed later. ${schemes.length < usualSchemes.length ? "Schemes that need more nodes are not listed. " : ""}“bucketdb storage” supports every scheme.`);
}

function compressionField(value = "default") {
  const options = [["default", "Node default"], ["zstd", "zstd: smallest"], ["snappy", "snappy: fastest"], ["none", "None"]];
  return field("Compression", { name: "compression", value, options }, "Applies to new data. Data that does not shrink is stored uncompressed.");
}

export async function createBucket(done) {
  const schemes = await possibleSchemes().catch(() => usualSchemes); // creating the bucket then shows the error
  const made = await ask({ title: "New bucket", action: "Create", fields: [field("Name", { name: "name", required: true, maxlength: 63 }, "Lower-case letters, digits, dots and dashes also work with S3."), storageField(schemes), compressionField()],
    submit: ({ name, storage, compression }) => send("POST", "/buckets", { name, storage: storage ? parse(storage) : undefined, compression }) });
  if (made) done(made.name);
}

/**
 * editBucket is editSettings for a bucket.
 * @param {string} name
 * @param {object} dialog as for editSettings, but with patch, which returns the request's body, in place of save
 * @returns {Promise<boolean>}
 */
function editBucket(name, { patch, ...dialog }) {
  const path = `/buckets/${encodeURIComponent(name)}`;
  return editSettings({ ...dialog, read: path, save: async (changed, state) => send("PATCH", path, await patch(changed, state)) });
}

async function changeStorage(name) {
  const schemes = await possibleSchemes();
  return editBucket(name, { title: `Storage of ${name}`, action: () => "Change", fields: ({ storage }) => [storageField(schemes, storage)],
    patch: ({ storage }) => ({ storage: parse(storage) }) });
}

function changeCompression(name) {
  return editBucket(name, { title: `Compression of ${name}`, fields: ({ compression }) => [compressionField(compression)], patch: ({ compression }) => ({ compression }) });
}

const gibibyte = 2 ** 30;

/** @param {number | bigint} size @returns {number} it in GiB, rounded for reading */
function inGibibytes(size) {
  const n = Number(size) / gibibyte;
  return Number(n < 1 ? n.toPrecision(3) : n.toFixed(2));
}

function changeQuota(name) {
  return editBucket(name, { title: `Quota of ${name}`, fields: ({ usage, quota = {} }) => [
    h("p", {}, usage && `It holds ${held(usage)}. `, "Writes that would exceed its quota are refused."),
    field("Size in GiB", { name: "size", type: "number", min: 0, step: "any", value: quota.bytes ? inGibibytes(quota.bytes) : null, placeholder: "any" },
      quota.bytes && `Now ${number(quota.bytes)} bytes.`),
    field("Files and folders", { name: "files", type: "number", min: 0, value: quota.files || null, placeholder: "unlimited" }),
  ], async patch({ size, files }, { latest }) {
    const { quota = {} } = await latest();
    if (size !== undefined) quota.bytes = Math.ceil(Number(size) * gibibyte); // rounding down to 0 would remove the quota
    if (files !== undefined) quota.files = Number(files);
    return { quota };
  } });
}

function changeVersioning(name) {
  return editBucket(name, { title: `Versions in ${name}`, action: ({ object_lock: lock }) => !lock && "Save", fields: ({ versioning, object_lock: lock }) => [
    lock ? h("p", {}, "This bucket has object lock, so it always keeps replaced and deleted objects.") : field("Versions", { name: "keep", value: versioning === "enabled" ? "on" : "off",
      options: [["on", "Keep replaced and deleted objects"], ["off", versioning ? "Suspend: keep only existing versions" : "Do not keep versions"]] },
    "Versions use space until they are deleted or a lifecycle rule expires them."),
  ], patch: ({ keep }) => ({ versioning: keep === "on" }) });
}

function changeEncryption(name) {
  const options = [["on", "Encrypt new data"], ["off", "Do not encrypt"]];
  return editBucket(name, { title: `Encryption of ${name}`, fields: ({ encryption }) => [
    field("Encryption at rest", { name: "encryption", value: encryption ? "on" : "off", options }, "Existing data is not changed. The cluster manages the keys."),
  ], patch: ({ encryption }) => ({ encryption: encryption === "on" }) });
}

/**
 * obstacles returns what keeps a bucket from being deleted, as far as the user can see it.
 * @param {string} name
 * @returns {Promise<string[]>}
 */
async function obstacles(name) {
  const path = `/buckets/${encodeURIComponent(name)}`, unknown = () => ({});
  const [{ objects = [] }, { versions = [] }, { snapshots = [] }] = await Promise.all(
    ["objects?limit=1", "versions?limit=1", "snapshots"].map((part) => get(`${path}/${part}`).catch(unknown)));
  return [
    objects.length > 0 && "It has files. Select and delete them first.",
    objects.length === 0 && versions.length > 0 && "It has old versions of deleted files. A lifecycle rule can remove them.",
    snapshots.some((s) => !s.mirror) && "It has snapshots. Delete them first.",
    snapshots.some((s) => s.mirror) && "It has a mirror. An administrator can end that with “bucketdb mirror rm”.",
  ].filter(Boolean);
}

/** @param {string} name @param {() => void} done */
async function deleteBucket(name, done) {
  const inTheWay = await obstacles(name);
  if (inTheWay.length) return void await ask({ title: `${name} cannot be deleted yet`, fields: inTheWay.map((text) => h("p", {}, text)) });
  const gone = await ask({ title: `Delete the bucket ${name}?`, action: "Delete", danger: true,
    fields: [h("p", {}, "Its settings and the roles in it are deleted too, and anyone can then take its name.")],
    submit: () => send("DELETE", `/buckets/${encodeURIComponent(name)}`) });
  if (gone) done();
}

/** @param {Set<string>} may @returns {boolean} whether bucketActions has any */
export function maySetSomething(may) {
  return may.has("delete-bucket") || [...may].some((action) => action.startsWith("set-"));
}

/**
 * bucketActions are the settings of a bucket that the user may change, and its deletion.
 * @param {string} name
 * @param {Set<string>} may
 * @param {() => void} changed
 * @param {() => void} [deleted]
 * @returns {import("./dom.js").MenuItem[]}
 */
export function bucketActions(name, may, changed, deleted = changed) {
  const item = (action, label, edit) => may.has(action) && [label, () => edit(name).then((saved) => saved && changed(), complain)];
  return [
    item("set-versioning", "Versions…", changeVersioning),
    item("set-lifecycle", "Lifecycle…", changeLifecycle),
    item("set-policy", "Policy…", () => editPolicy(name, may.has("publish"))),
    item("set-storage", "Change storage…", changeStorage),
    item("set-compression", "Compression…", changeCompression),
    item("set-encryption", "Encryption…", changeEncryption),
    item("set-quota", "Quota…", changeQuota),
    may.has("delete-bucket") && ["Delete the bucket…", () => deleteBucket(name, deleted).catch(complain), true],
  ];
}
