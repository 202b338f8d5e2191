// Runs oidc-provider on loopback, and prints its issuer. The arguments are the redirect URIs. All pages
// are replaced, because the package's own load fonts from the internet.
import { createPrivateKey, generateKeyPairSync, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const server = createServer();
await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
const issuer = `http://localhost:${server.address().port}`; // to a browser, another site than 127.0.0.1

const groups = { ana: ["staff"], pod: ["staff"], eve: ["guests"] };
const disabled = new Set();
const page = (body) => `<!doctype html><html lang="en"><title>Provider</title><link rel="icon" href="data:,">${body}</html>`;
const show = (ctx, body) => { ctx.type = "html"; ctx.body = page(body); };

// The key takes a detour through PEM. Node 20 deadlocks if it collects garbage while it exports a
// generated key object as JWK: the generator's destructor waits for the lock that the export holds.
const pair = generateKeyPairSync("rsa", { modulusLength: 2048,
  publicKeyEncoding: { type: "spki", format: "pem" }, privateKeyEncoding: { type: "pkcs8", format: "pem" } });
const key = createPrivateKey(pair.privateKey).export({ format: "jwk" });

const provider = new Provider(issuer, {
  clients: [
    { client_id: "bucketdb", client_secret: "the client+secret/1", redirect_uris: process.argv.slice(2),
      grant_types: ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"] },
    ...["workload", "brief"].map((id) => ({ client_id: id, token_endpoint_auth_method: "none", redirect_uris: [`${issuer}/done`] })),
  ],
  jwks: { keys: [{ ...key, kid: randomUUID() }] },
  cookies: { keys: [randomUUID()] },
  claims: { openid: ["sub"], profile: ["preferred_username"], groups: ["groups"] },
  conformIdTokenClaims: false, // claims go into the ID token, as at most providers
  pkce: { required: () => true },
  rotateRefreshToken: true,
  ttl: { IdToken: (ctx, token, client) => (client.clientId === "brief" ? 8 : 3600) },
  findAccount: (ctx, id) => (groups[id] && !disabled.has(id)
    ? { accountId: id, claims: () => ({ sub: id, preferred_username: `${id}@example.com`, groups: groups[id] }) } : undefined),
  renderError: (ctx, out) => show(ctx, JSON.stringify(out)),
  features: {
    devInteractions: { enabled: false },
    rpInitiatedLogout: { enabled: false },
    deviceFlow: {
      enabled: true,
      userCodeInputSource: (ctx, form) => show(ctx, form),
      userCodeConfirmSource: (ctx, form) => show(ctx, form),
      successSource: (ctx) => show(ctx, "Signed in"),
    },
  },
});

// interact asks for an account's name, and consents to everything.
async function interact(req, res) {
  const { params } = await provider.interactionDetails(req, res);
  if (req.method === "GET") {
    res.setHeader("Content-Type", "text/html");
    return res.end(page(`<form method="post" action="${issuer}${req.url}"><input id="account" name="account"></form>`));
  }
  const accountId = new URLSearchParams(await text(req)).get("account");
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(req, res, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const serve = provider.callback();
server.on("request", (req, res) => {
  const [, first, second] = req.url.split("/");
  if (first === "interaction") return interact(req, res).catch((error) => res.writeHead(500).end(String(error)));
  if (first === "disable") disabled.add(second);
  else if (first === "enable") disabled.delete(second);
  else if (!first.startsWith("done")) return serve(req, res);
  res.end();
});
process.stdin.on("end", () => process.exit()).resume(); // it never outlives its test
console.log(issuer);
