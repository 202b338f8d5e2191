// The editor of a bucket's policy. The server validates it.
import { request } from "./api.js";
import { field, h } from "./dom.js";
import { editSettings, requireUnchanged } from "./settings.js";

/**
 * examples are statements to start from, by title.
 * @param {string} bucket
 * @returns {Record<string, object>}
 */
function examples(bucket) {
  const arn = `arn:aws:s3:::${bucket}`, everything = [arn, `${arn}/*`];
  return {
    "Anyone may read public/": { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `${arn}/public/*` },
    "One user may read": { Effect: "Allow", Principal: { AWS: "arn:aws:iam:::user/NAME" }, Action: ["s3:ListBucket", "s3:GetObject"], Resource: everything },
    "Nobody may delete": { Effect: "Deny", Principal: "*", Action: ["s3:DeleteObject", "s3:DeleteObjectVersion"], Resource: `${arn}/*` },
  };
}

/** @param {string} path @returns {Promise<string>} the policy as it was written, or "" */
async function read(path) {
  try {
    return await (await request("GET", path)).text();
  } catch (error) {
    if (error.kind === "NoAttribute") return "";
    throw error;
  }
}

/**
 * withStatement appends a statement.
 * @param {string} text a policy, or ""
 * @param {object} statement
 * @returns {string}
 */
function withStatement(text, statement) {
  const policy = text.trim() ? JSON.parse(text) : { Version: "2012-10-17" };
  return JSON.stringify({ ...policy, Statement: [policy.Statement ?? [], statement].flat() }, null, 2);
}

/** @param {string} text a policy @returns {boolean} whether a statement allows something to everyone */
function isPublic(text) {
  try {
    return [JSON.parse(text).Statement].flat().some((s) => s.Effect === "Allow" && [s.Principal?.AWS ?? s.Principal].flat().includes("*"));
  } catch {
    return false; // the server explains what is wrong with it
  }
}

/**
 * editPolicy replaces or removes a bucket's policy, unless it has changed since it was loaded.
 * @param {string} bucket
 * @param {boolean} mayPublish whether the user may open the bucket to everyone
 * @returns {Promise<boolean>} whether the form was saved
 */
export function editPolicy(bucket, mayPublish) {
  const path = `/buckets/${encodeURIComponent(bucket)}/policy`;
  return editSettings({ title: `Policy of ${bucket}`, read: () => read(path), fields: (text) => policyFields(bucket, text, mayPublish), async save({ policy }, { shown, latest }) {
    requireUnchanged("the policy", shown, await latest());
    await (policy.trim() ? request("PUT", path, { body: policy }) : request("DELETE", path));
  } });
}

/** @param {string} bucket @param {string} before its policy @param {boolean} mayPublish @returns {HTMLElement[]} */
function policyFields(bucket, before, mayPublish) {
  const warning = h("p", { class: "note missing", role: "status" });
  const warn = () => { warning.textContent = isPublic(area.value) ? "This policy gives access to anyone, without credentials." : ""; };
  const editor = field("Policy", { name: "policy", value: before, rows: 12, class: "code", wrap: "off", placeholder: "none", oninput: warn },
    "JSON, as in S3. It applies to S3 and REST, but not to mounts. Clear it to remove the policy.");
  const area = editor.querySelector("textarea");
  const add = (statement) => {
    try {
      area.value = withStatement(area.value, statement);
      area.scrollTop = area.scrollHeight;
      warn();
    } catch (error) {
      warning.textContent = `Correct the JSON first: ${error.message}`;
    }
  };
  warn();
  const buttons = h("div", { class: "bar examples", role: "group", "aria-label": "Add an example" }, h("span", { class: "note" }, "Add:"),
    Object.entries(examples(bucket)).filter(([, statement]) => mayPublish || !isPublic(withStatement("", statement)))
      .map(([title, statement]) => h("button", { type: "button", onclick: () => add(statement) }, title)));
  return [editor, buttons, warning];
}
