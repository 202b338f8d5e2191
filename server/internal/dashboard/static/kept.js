// What the browser keeps of uploads in parts, so that a reload or a crash of the page does not end them. The server has the parts;
// which file they are of stands here (localStorage), until the upload has ended.
import { get, objectPath } from "./api.js";

const prefix = "upload/";
const mine = new Set(); // ids of uploads of this page
const others = new Map(); // those of other tabs, and when they told of them
let user = "";

// The tabs tell each other what is under way: it is not for others to go on with.
const tabs = new BroadcastChannel("uploads");
tabs.onmessage = ({ data }) => {
  if (data.ask) tabs.postMessage({ mine: [...mine] });
  for (const id of data.mine ?? []) others.set(id, performance.now());
};

// keep notes that the parts of an upload are of this file. Where the browser keeps nothing, or computes no checksums (for pages that
// come over plain HTTP from another machine), the upload ends with its page.
export async function keep(id, { bucket, key, file, over }) {
  mine.add(id);
  if (!crypto.subtle) return;
  try {
    localStorage.setItem(prefix + id, JSON.stringify({ user, bucket, key, over, size: file.size, modified: file.lastModified, ends: await ends(file) }));
  } catch {
    // it is full, or switched off
  }
}

export function forget(id) {
  mine.delete(id);
  try {
    localStorage.removeItem(prefix + id);
  } catch {
    // nothing was kept
  }
}

// forgetAll leaves nothing for who comes next.
export function forgetAll() {
  for (const { id } of all()) forget(id);
}

function all() {
  try {
    return Object.keys(localStorage).filter((name) => name.startsWith(prefix)).map((name) => ({ id: name.slice(prefix.length), ...JSON.parse(localStorage[name]) }));
  } catch {
    return [];
  }
}

// interrupted are the uploads of a user that no page goes on with, in the order of their keys.
export async function interrupted(name) {
  user = name;
  return (await idle(() => true)).sort((a, b) => (a.key < b.key ? -1 : 1));
}

async function idle(wanted) {
  const found = all().filter((k) => k.user === user && !mine.has(k.id) && wanted(k));
  if (found.length === 0) return found;
  const asked = performance.now();
  tabs.postMessage({ ask: true });
  await new Promise((resolve) => setTimeout(resolve, 300)); // for the others to answer
  return found.filter((k) => !(others.get(k.id) >= asked));
}

// find is the id of an interrupted upload of the same file to the same place, if there is one.
export async function find(bucket, key, file) {
  for (const k of await idle((k) => k.bucket === bucket && k.key === key)) if (await same(k, file)) return k.id;
  return null;
}

// resting reports whether no page goes on with an upload.
export async function resting(id) {
  return (await idle((k) => k.id === id)).length > 0;
}

// same reports whether a file is the one that an upload was of, as it was then.
export async function same(kept, file) {
  return file.size === kept.size && file.lastModified === kept.modified && (await ends(file)) === kept.ends;
}

// ends is a checksum of a file's first and last MiB, which tells files apart that have a size and a time in common.
function ends(file) {
  return checksum(new Blob([file.slice(0, 1 << 20), file.slice(-(1 << 20))]));
}

// checksum is the SHA-256 of a blob, in hex.
export async function checksum(blob) {
  const sum = await crypto.subtle.digest("SHA-256", await blob.arrayBuffer());
  return Array.from(new Uint8Array(sum), (b) => b.toString(16).padStart(2, "0")).join("");
}

// partsOf asks the server for the parts that have arrived.
export async function partsOf({ id, bucket, key }, signal) {
  const found = [];
  for (let after = 0; ;) {
    const { parts, next } = await get(`${objectPath(bucket, key)}?upload=${id}&after=${after}`, { signal });
    found.push(...parts);
    if (!next) return found;
    after = next;
  }
}
