// Uploads that a reload or a crash of the page interrupted. Browsers give a page no file by itself: the person chooses it again.
import { objectPath, send } from "./api.js";
import { complain, h } from "./dom.js";
import { bytes } from "./format.js";
import { job } from "./jobs.js";
import { forget, interrupted, partsOf, resting, same } from "./kept.js";
import { upload } from "./upload.js";

// offerInterrupted lists those of a user, to go on with or to discard.
export async function offerInterrupted(user) {
  for (const kept of await interrupted(user)) await offer(kept).catch(complain);
}

async function offer(kept) {
  const { id, bucket, key, size, over } = kept;
  const folder = key.slice(0, key.lastIndexOf("/") + 1), name = key.slice(folder.length);
  let arrived = 0;
  try {
    for (const part of await partsOf(kept)) arrived += part.size;
  } catch (error) {
    if (error.status !== 404) throw error;
    return forget(id); // it had ended, or the server has dropped it
  }
  const view = job(`Upload to ${folder || bucket}`, {});
  const input = h("input", { type: "file", hidden: true, "data-upload": id, onchange: () => goOn().catch(complain) });
  const ask = (what) => view.finish(what, { stay: true, more: input, buttons: [["Choose the file", () => input.click(), true], ["Discard", () => discard().catch(complain)]] });

  async function goOn() {
    const [file] = input.files;
    input.value = "";
    if (!file) return;
    if (!(await same(kept, file))) return ask(`${file.name} is a different file, or has changed. Choose the original ${name}, or discard the upload and start again.`);
    view.close();
    await upload(bucket, folder, (async function* () { yield { file, path: name }; })(), () => document.dispatchEvent(new Event("files-changed")), over);
  }
  async function discard() {
    if (!(await resting(id))) return; // the file was chosen elsewhere, and is on its way
    await send("DELETE", `${objectPath(bucket, key)}?upload=${id}`).catch((error) => { if (error.status !== 404) throw error; });
    forget(id);
  }
  ask(`${name} was interrupted: ${bytes(arrived)} of ${bytes(size)} have arrived. Choose the file again to resume.`);
}
