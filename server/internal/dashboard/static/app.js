// The frame of the page: who uses it, and which view is open. The address behind # names the view, so that back, forward and bookmarks work.
import { accessView } from "./access.js";
import { accountView } from "./account.js";
import { get, send } from "./api.js";
import { clusterView } from "./cluster.js";
import { complain, explain, field, h, say } from "./dom.js";
import { eventsView } from "./events.js";
import { filesView } from "./files.js";
import { offerInterrupted } from "./interrupted.js";
import { forgetAll } from "./kept.js";
import { decodeKey } from "./keys.js";
import { mountsView } from "./mounts.js";
import { finishSignIn, providerButtons } from "./signin.js";
import { snapshotsView } from "./snapshots.js";
import { usageView } from "./usage.js";

// views: each function gets the rest of the address and who is logged in, and returns { element, close }.
const views = [
  { name: "files", title: "Files", open: filesView, needs: () => true },
  { name: "snapshots", title: "Snapshots", open: snapshotsView, needs: () => true, within: "files" },
  { name: "cluster", title: "Cluster", open: clusterView, needs: (login) => login.role },
  { name: "usage", title: "Usage", open: usageView, needs: (login) => login.role },
  { name: "mounts", title: "Mounts", open: mountsView, needs: (login) => login.role === "owner" },
  { name: "events", title: "Events", open: eventsView, needs: (login) => login.role },
  { name: "admin", title: "Admin", open: accessView, needs: (login) => login.role === "owner" },
  { name: "account", title: "Account", open: accountView, needs: (login) => login.required },
];

let login = null;
let open = null; // what is shown
let offered = false; // the uploads that an earlier page left

const main = h("main", { id: "main", tabindex: "-1" });
const page = h("div"); // what changes with a login; uploads and messages stand beside it, and stay

// route shows the view that the address names, else the first one that is allowed.
function route() {
  const [name, ...rest] = location.hash.slice(1).split("/").map(decodeKey);
  const allowed = views.filter((v) => v.needs(login));
  const view = allowed.find((v) => v.name === name) ?? allowed[0];
  for (const link of document.querySelectorAll("nav a")) {
    if (link.dataset.view === (view?.within ?? view?.name)) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  open?.close();
  open = view?.open(view.name === name ? rest : [], login) ?? null;
  document.title = view ? `${view.title} · BucketDB` : "BucketDB";
  main.replaceChildren(open?.element ?? h("p", { class: "empty" }, "You have no access yet. Ask an owner of this cluster for access to a bucket."));
}

// routeSafely shows a view's error as a message.
function routeSafely() {
  try {
    route();
  } catch (error) {
    complain(error);
  }
}

function frame() {
  const links = views.filter((v) => !v.within && v.needs(login)).map((v) => h("a", { href: `#${v.name}`, "data-view": v.name }, v.title));
  const who = login.required && h("div", { class: "who" }, h("span", { title: login.person && login.user }, login.person ?? login.user), h("button", { onclick: logout }, "Log out"));
  page.replaceChildren(
    h("button", { class: "skip", onclick: () => main.focus() }, "Skip to the content"),
    h("header", { class: "top" }, h("a", { class: "brand", href: "#" }, h("img", { src: "dashboard/icon.svg", alt: "", width: 24, height: 24 }), "BucketDB"),
      h("nav", { "aria-label": "Views" }, links), who),
    main,
  );
  routeSafely();
  if (!offered) offerInterrupted(login.user ?? "").catch(complain);
  offered = true;
}

async function logout() {
  try {
    await send("DELETE", "/login");
  } catch (error) {
    return complain(error);
  }
  forgetAll();
  location.reload(); // nothing stays in the page for who comes next
}

// loginPage offers the identity providers, and asks for an access key. What was open stays in the address.
function loginPage(note = "") {
  open?.close();
  open = null;
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const problem = h("p", { class: "problem", role: "alert" }, note);
  const button = h("button", { class: "primary", type: "submit" }, "Log in");
  const form = h("form", { class: "login" },
    h("img", { src: "dashboard/icon.svg", alt: "", width: 44, height: 44 }), h("h1", {}, "BucketDB"), providerButtons(problem),
    field("Access key", { name: "access_key", autocomplete: "username", required: true, autofocus: true }),
    field("Secret key", { name: "secret_key", type: "password", autocomplete: "current-password", required: true }), problem, button,
    h("p", { class: "note" }, "The root credentials are in ", h("code", {}, "root.credentials"), " under the metadata path of each node."));
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    button.disabled = true;
    problem.textContent = "";
    try {
      const before = login.user;
      login = await send("POST", "/login", Object.fromEntries(new FormData(form)));
      if (before && before !== login.user) location.reload(); // uploads that wait are not theirs
      else frame();
    } catch (error) {
      problem.textContent = error.status === 401 ? "The access key or its secret is wrong." : explain(error);
      form.elements.secret_key.select();
    }
    button.disabled = false;
  });
  document.title = "Log in · BucketDB";
  page.replaceChildren(h("main", {}, form));
  form.elements.access_key.focus();
}

// start asks who is there. A node that starts says what it waits for, and is asked again.
async function start(note) {
  try {
    login = await get("/login");
  } catch (error) {
    page.replaceChildren(h("main", {}, h("p", { class: "notice", role: "status" }, `${error.message}. This page retries automatically.`)));
    setTimeout(start, 2000, note);
    return;
  }
  if (login.required && !login.user) return loginPage(note);
  frame();
  if (note) say(note, true);
}

addEventListener("hashchange", () => main.isConnected && routeSafely());
let checking = false; // whether a refusal means that the login has ended
document.addEventListener("login-needed", async () => {
  if (!login?.user || !main.isConnected || checking) return; // a wrong password, which the form tells itself
  checking = true;
  const ended = await get("/login").then((now) => now.user !== login.user, (error) => error.status === 401);
  checking = false;
  if (ended) loginPage("Your login has expired. Log in again to continue.");
});
document.body.replaceChildren(page);
finishSignIn().then(start);
