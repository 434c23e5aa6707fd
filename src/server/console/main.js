// Navigation and the regular refresh.

/** Ends the pause before the next refresh. */
let refreshSoon = () => {};

/** The views that are read when they are opened, with the functions that return their content. */
const REPORTS = { prefixes: prefixTables, clients: clientTables, leases: leaseTable, users: userTables };

const VIEWS = ["cluster", "keys", ...Object.keys(REPORTS)];

/** Reads one of those views. */
async function showReport(name) {
  const explain = (error) => (error.isDenied ? notice("info", `Your user may not see the ${name}.`) : notice("bad", error.message));
  show(byId(`${name}-list`), await REPORTS[name]().catch(explain));
}

/** Shows the view that the address names. */
function navigate() {
  const [view, query] = location.hash.slice(1).split("?");
  const name = VIEWS.includes(view) ? view : "cluster";
  for (const id of VIEWS) {
    byId(id).hidden = id !== name;
    if (id === name) byId(`${id}-tab`).setAttribute("aria-current", "page");
    else byId(`${id}-tab`).removeAttribute("aria-current");
  }
  if (name in REPORTS) showReport(name);
  if (name !== "keys") return openKey(null);
  const params = new URLSearchParams(query);
  const key = params.get("key");
  return showKeys(parseKey(params.get("prefix") ?? ""), key ? parseKey(key) : null);
}

/** Refreshes the state of the cluster while the page is visible. */
async function poll() {
  for (;;) {
    if (!document.hidden) {
      await Promise.all([refresh().then(recallCharts).then(showCluster), showEvents(), followPage()]);
      document.documentElement.dataset.state = "ready";
    }
    await new Promise((resolve) => {
      refreshSoon = resolve;
      setTimeout(resolve, POLL_MS);
    });
  }
}

// For tests, which cannot see the console of the browser.
addEventListener("error", (event) => (document.documentElement.dataset.error = event.message));
addEventListener("unhandledrejection", (event) => (document.documentElement.dataset.error = event.reason));
addEventListener("hashchange", navigate);
document.addEventListener("visibilitychange", () => refreshSoon());
byId("add-member").addEventListener("click", addMember);
for (const name in REPORTS) byId(`${name}-refresh`).addEventListener("click", () => showReport(name));
detectUsers();
navigate();
poll();
