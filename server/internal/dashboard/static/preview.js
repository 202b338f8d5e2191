// A look at one object: pictures, sound, film, PDF and text, read as far as they are shown.
import { located, objectPath, request } from "./api.js";
import { h, icon } from "./dom.js";
import { bytes, when } from "./format.js";

const maxText = 256 << 10;

const endings = {
  "image": /\.(png|jpe?g|gif|webp|avif|svg|bmp|ico)$/i,
  "video": /\.(mp4|webm|mov|m4v|ogv)$/i,
  "audio": /\.(mp3|wav|ogg|oga|opus|flac|m4a|aac)$/i,
  "text": /\.(txt|md|log|csv|tsv|json|ya?ml|toml|xml|html?|css|m?js|ts|go|rs|c|h|cc|py|sh|sql|ini|conf|env|diff|patch)$|(^|\/)[^.]*(README|LICENSE|Makefile|Dockerfile)$/i,
};

// kindOf goes by the content type, and by the name if the type is missing or says too little.
export function kindOf(row) {
  const type = row.content_type || "application/octet-stream";
  if (type === "application/pdf" || !row.content_type && /\.pdf$/i.test(row.key)) return "pdf";
  if (/^(text\/|application\/(json|xml|yaml|javascript|x-sh))|\+(json|xml)$/.test(type) && type !== "image/svg+xml") return "text";
  const [first] = type.split("/");
  if (first in endings) return first;
  return Object.keys(endings).find((kind) => endings[kind].test(row.key)) ?? "other";
}

// previous and next, where they are given, show what is beside it.
export function preview(bucket, row, previous, next) {
  const path = objectPath(bucket, row.key), url = located(path);
  const place = h("div", { class: "picture" });
  const facts = { "Link to": row.target, Size: bytes(row.size), Changed: when(row.modified), Type: row.content_type || "unknown", ETag: row.etag, "SHA-256": row.sha256, ...row.meta };
  const go = (show) => { dialog.close(); show(); };
  const step = (label, name, show) => h("button", { class: "plain", "aria-label": label, disabled: !show, onclick: () => go(show) }, icon(name));
  const close = h("button", { class: "plain", "aria-label": "Close", onclick: () => dialog.close() }, icon("close"));
  const ending = new AbortController();
  const dialog = h("dialog", { class: "preview", "aria-labelledby": "preview-title", onclose: () => { ending.abort(); dialog.remove(); } },
    h("div", { class: "title" }, h("h2", { id: "preview-title" }, row.name), step("Previous", "previous", previous), step("Next", "next", next), h("a", { class: "button", href: url, download: row.name }, "Download"), close),
    place, h("dl", { class: "facts" }, Object.entries(facts).filter(([, v]) => v).map(([name, v]) => h("div", { class: String(v).length > 24 && "long" }, h("dt", {}, name), h("dd", {}, String(v))))));
  dialog.addEventListener("click", (event) => event.target === dialog && dialog.close());
  dialog.addEventListener("keydown", (event) => {
    const show = { ArrowLeft: previous, ArrowRight: next }[event.key];
    if (show && !event.target.closest("video, audio, pre")) go(show);
  });
  const none = (why) => place.replaceChildren(h("p", { class: "empty" }, why));
  const failed = () => none("This browser cannot show it. Download it to open it with a program.");
  const show = {
    image: () => place.append(h("img", { src: url, alt: row.name, onerror: failed })),
    video: () => place.append(h("video", { src: url, controls: true, onerror: failed })),
    audio: () => place.append(h("audio", { src: url, controls: true, onerror: failed })),
    pdf: () => place.append(h("iframe", { src: url, title: row.name })),
    text: () => showText(path, row, ending.signal).then((shown) => place.append(...shown), (error) => error.name !== "AbortError" && none(`${error.message}. ${error.hint}.`)),
    other: () => none("There is no preview for this type. Download it to open it with a program."),
  };
  if (row.size === 0) none("It is empty.");
  else show[kindOf(row)]();
  document.body.append(dialog);
  dialog.showModal();
}

async function showText(path, row, signal) {
  const answer = await request("GET", path, { signal, headers: { Range: `bytes=0-${maxText - 1}` } });
  const text = new TextDecoder().decode(await answer.arrayBuffer());
  return [h("pre", { tabindex: 0 }, text), row.size > maxText && h("p", { class: "note" }, `These are the first ${bytes(maxText)}. Download it to see the rest.`)].filter(Boolean);
}
