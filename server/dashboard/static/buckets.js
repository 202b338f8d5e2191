// How buckets keep their data.
import { get, send } from "./api.js";
import { ask, field, h } from "./dom.js";
import { bytes, count, number } from "./format.js";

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

const schemes = [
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

// storageField offers the usual schemes, and the present one where it is another.
function storageField(now) {
  const value = now ? (now.type === "rs" ? `rs:${now.data}:${now.parity}` : `replicated:${now.copies}`) : schemes[0][0];
  const options = schemes.some(([v]) => v === value) ? schemes : [[value, `Current: ${storageOf(now)}`], ...schemes];
  return field("Storage scheme", { name: "storage", value, options }, "It can be changed later. “bucketdb storage” supports every scheme.");
}

function compressionField(value = "default") {
  const options = [["default", "Node default"], ["zstd", "zstd: smallest"], ["snappy", "snappy: fastest"], ["none", "None"]];
  return field("Compression", { name: "compression", value, options }, "Applies to new data. Data that does not shrink is stored uncompressed.");
}

export async function createBucket(done) {
  const made = await ask({ title: "New bucket", action: "Create", fields: [field("Name", { name: "name", required: true, maxlength: 63 }, "Lower-case letters, digits, dots and dashes also work with S3."), storageField(), compressionField()],
    submit: ({ name, storage, compression }) => send("POST", "/buckets", { name, storage: parse(storage), compression }) });
  if (made) done(made.name);
}

export async function changeStorage(bucket, done) {
  const changed = await ask({ title: `Storage of ${bucket.name}`, action: "Change", fields: [storageField(bucket.storage)],
    submit: ({ storage }) => send("PATCH", `/buckets/${encodeURIComponent(bucket.name)}`, { storage: parse(storage) }) });
  if (changed) done();
}

export async function changeCompression({ name, compression }, done) {
  const changed = await ask({ title: `Compression of ${name}`, action: "Save", fields: [compressionField(compression)],
    submit: (now) => send("PATCH", `/buckets/${encodeURIComponent(name)}`, { compression: now.compression }) });
  if (changed) done();
}

export async function changeQuota(name, done) {
  const path = `/buckets/${encodeURIComponent(name)}`;
  const { usage, quota = {} } = await get(path);
  const changed = await ask({ title: `Quota of ${name}`, action: "Save", fields: [
    h("p", {}, `It holds ${held(usage)}. Writes that would exceed its quota are refused.`),
    field("Size in GiB", { name: "size", type: "number", min: 0, step: "any", value: quota.bytes ? quota.bytes / 2 ** 30 : null, placeholder: "any" }),
    field("Files and folders", { name: "files", type: "number", min: 0, value: quota.files || null, placeholder: "unlimited" }),
  ], submit: ({ size, files }) => send("PATCH", path, { quota: { ...quota, bytes: Math.round(Number(size) * 2 ** 30), files: Number(files) } }) });
  if (changed) done();
}

export async function changeVersioning({ name, versioning }, done) {
  const options = [["on", "Keep replaced and deleted objects"], ["off", versioning ? "Suspend: keep only existing versions" : "Do not keep versions"]];
  const changed = await ask({ title: `Versions in ${name}`, action: "Save", fields: [field("Versions", { name: "keep", value: versioning === "enabled" ? "on" : "off", options },
    "Versions use space until they are deleted or a lifecycle rule expires them.")], submit: ({ keep }) => send("PATCH", `/buckets/${encodeURIComponent(name)}`, { versioning: keep === "on" }) });
  if (changed) done();
}

export async function changeEncryption({ name, encryption }, done) {
  const options = [["on", "Encrypt new data"], ["off", "Do not encrypt"]];
  const changed = await ask({ title: `Encryption of ${name}`, action: "Save", fields: [field("Encryption at rest", { name: "encryption", value: encryption ? "on" : "off", options },
    "Existing data is not changed. The cluster manages the keys.")], submit: (now) => send("PATCH", `/buckets/${encodeURIComponent(name)}`, { encryption: now.encryption === "on" }) });
  if (changed) done();
}

export async function deleteBucket(name, done) {
  const gone = await ask({ title: `Delete the bucket ${name}?`, action: "Delete", danger: true, fields: [],
    submit: () => send("DELETE", `/buckets/${encodeURIComponent(name)}`) });
  if (gone) done();
}
