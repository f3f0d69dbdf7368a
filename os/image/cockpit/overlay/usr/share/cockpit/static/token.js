// Log in with the one-time token in the URL's fragment, which browsers do not send to servers.
// The token takes the place of the password in the request that Cockpit's login page makes.

const REASONS = {
  401: "The link has been used, has expired, or is for another machine.",
  403: "This account is not allowed to log in.",
};

function fail(reason) {
  document.getElementById("token-title").textContent = "You are not logged in";
  document.getElementById("token-reason").textContent = reason;
  document.getElementById("token-failure").hidden = false;
}

/** Cockpit names the cause in the status line and, because HTTP/2 has none, in the page's title. */
async function reasonOf(response) {
  const title = /<title>\s*([^<]*?)\s*<\/title>/.exec(await response.text().catch(() => ""));
  const cause = response.statusText || title?.[1] || `status ${response.status}`;
  const advice = /timeout|timed out/i.test(cause) ? " The machine may be busy. Try a new link." : "";
  return `The login failed: ${cause}.${advice}`;
}

function applyTheme() {
  const style = localStorage.getItem("shell:style") ?? "auto";
  const prefersDark = matchMedia("(prefers-color-scheme: dark)").matches;
  const dark = style === "dark" || (style === "auto" && prefersDark);
  document.documentElement.classList.toggle("pf-v6-theme-dark", dark);
}

async function logIn() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const [user, token] = [fields.get("user"), fields.get("token")];
  history.replaceState(null, "", location.pathname);
  if (!user || !token) return fail("The link is incomplete.");

  // Cockpit remembers under this key whether the user has turned administrative access off.
  const key = `superuser:${user}`;
  const superuser = localStorage.getItem(key) ?? "any";
  const credentials = String.fromCharCode(...new TextEncoder().encode(`${user}:${token}`));
  let response, hasSession;
  try {
    // With the cookie of a session, Cockpit would ignore the token, and leave it usable.
    hasSession = (await fetch("../login", { cache: "no-store" })).ok;
    response = await fetch("../login", {
      headers: { Authorization: `Basic ${btoa(credentials)}`, "X-Superuser": superuser },
      cache: "no-store",
      credentials: hasSession ? "omit" : "same-origin",
    });
  } catch {
    return fail("The machine does not respond.");
  }
  if (!response.ok) {
    return fail(REASONS[response.status] ?? (await reasonOf(response)));
  }
  if (hasSession && localStorage.getItem("superuser-key") !== key) {
    return fail(`This browser has another user's session, so the link for ${user} is spent. Log out first.`);
  }
  localStorage.setItem("superuser-key", key);
  localStorage.setItem(key, superuser);
  location.replace("../../");
}

applyTheme();
// A link that is pasted into this tab changes only the fragment.
addEventListener("hashchange", logIn);
logIn();
