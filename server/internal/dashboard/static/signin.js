// Signing in through an identity provider. The provider sends the browser back to this page, which
// hands the response to a node. The node keeps state, nonce and PKCE verifier in a sealed cookie.
import { get, send } from "./api.js";
import { h } from "./dom.js";

const viewKey = "bucketdb.view"; // what was open before the browser left

// providerButtons returns an element that gets a button for each provider. The form for access keys
// does not wait for it.
export function providerButtons(problem) {
  const element = h("div", { class: "providers" });
  const begin = async (provider) => {
    problem.textContent = "";
    try {
      const { url } = await send("POST", "/login/browser", { provider, page: location.origin + location.pathname });
      sessionStorage.setItem(viewKey, location.hash);
      location.assign(url);
    } catch (error) {
      problem.textContent = `Cannot sign in with ${provider}: ${error.message}.`;
    }
  };
  get("/login/providers").then(({ providers }) => element.append(...providers.filter((p) => p.dashboard).map((p) =>
    h("button", { class: "primary", type: "button", onclick: () => begin(p.name) }, `Sign in with ${p.name}`))),
  () => {}); // a node that cannot list them cannot log anybody in, which the form reports
  return element;
}

// finishSignIn completes a sign-in if the address has a provider's response. It resolves to what went wrong, or "".
export async function finishSignIn() {
  const query = location.search;
  if (!new URLSearchParams(query).has("state")) return "";
  const view = sessionStorage.getItem(viewKey) ?? "";
  sessionStorage.removeItem(viewKey);
  history.replaceState(null, "", location.pathname + (view.startsWith("#") ? view : "")); // the code stays out of the history
  try {
    await send("POST", "/login/browser/finish", { query });
    return "";
  } catch (error) {
    return `The sign-in failed: ${error.message}.`;
  }
}
