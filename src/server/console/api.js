// Requests to the node that served this page, and the login.

/** The timeout of a request in milliseconds. The node answers earlier. */
const REQUEST_TIMEOUT_MS = 15_000;

/** The gRPC codes that the page distinguishes. */
const CODES = { cancelled: 1, unknown: 2, timeout: 4, denied: 7, outOfRange: 11, internal: 13, unavailable: 14, unauthenticated: 16 };

/** The name of the session in the storage of the tab. */
const SESSION_ITEM = "sisyphus-session";

/** The name and the token of the user; null if nobody has logged in. Both are gone when the tab is closed. */
let session = withStorage((storage) => JSON.parse(storage.getItem(SESSION_ITEM)));

/** Uses the storage of the tab. Returns null if the browser denies it. */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

function setSession(changed) {
  session = changed;
  withStorage((storage) => storage.setItem(SESSION_ITEM, JSON.stringify(changed)));
}

/** True once a request has shown that the cluster has users. */
let hasUsers = false;

/** The login dialog that is open, or null. */
let pendingLogin = null;

/** An error response. `code` is its gRPC code, or null if there was no response. */
class ApiError extends Error {
  constructor(message, code) {
    super(message);
    this.code = code;
  }

  /** True if the user must log in, for the first time or again. */
  get needsLogin() {
    return this.code === CODES.unauthenticated || this.message.includes("user name is empty");
  }

  get isDenied() {
    return this.code === CODES.denied;
  }

  get isUnavailable() {
    return this.code === CODES.unavailable;
  }

  get isCompacted() {
    return this.code === CODES.outOfRange && this.message.includes("compacted");
  }

  /** True if a write may have been executed. */
  get isUncertain() {
    return [null, CODES.cancelled, CODES.unknown, CODES.timeout, CODES.internal].includes(this.code);
  }
}

async function send(path, options, timeout = AbortSignal.timeout(REQUEST_TIMEOUT_MS)) {
  try {
    // Without credentials the browser does not ask for a password by itself.
    return await fetch(path, { credentials: "omit", signal: timeout, ...options });
  } catch (error) {
    const reason = error.name === "TimeoutError" ? "has not responded in time" : "cannot be reached";
    throw new ApiError(`The node ${reason}.`, null);
  }
}

async function post(method, body, headers, signal) {
  const authorization = session ? { authorization: session.token } : {};
  const options = { method: "POST", body, headers: { ...headers, ...authorization } };
  const response = await send(`/v3/${method}`, options, signal);
  if (response.ok) return response;
  const { error, message, code } = await response.json().catch(() => ({ error: response.statusText, code: null }));
  throw new ApiError((message ?? error).replace(/^etcdserver: /, ""), code ?? null);
}

/** Executes `attempt`, after a login if it needs one. */
async function authenticated(attempt) {
  for (;;) {
    const used = session;
    try {
      return await attempt();
    } catch (error) {
      if (!error.needsLogin) throw error;
      hasUsers = true;
      if (used === session) await logIn(used ? "Your session has ended." : "This cluster has users.");
    }
  }
}

/** Calls a method of etcd's JSON API. */
function call(method, message = {}, headers = {}) {
  return authenticated(async () => (await post(method, JSON.stringify(message), headers)).json());
}

/** Requests a report: text, or JSON. */
async function report(path) {
  const response = await send(path, { headers: session ? { authorization: session.token } : {} });
  const isJson = response.headers.get("content-type")?.includes("json");
  const body = isJson ? await response.json() : await response.text();
  if (!response.ok) throw new ApiError(body.error ?? response.statusText, { 401: CODES.unauthenticated, 403: CODES.denied }[response.status] ?? null);
  return body;
}

/** Sends requests on a stream of watches, and passes each response to `receive` until that returns true. */
async function watchStream(requests, receive, signal) {
  const body = requests.map((request) => JSON.stringify(request)).join("\n");
  const response = await post("watch", body, {}, signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = []; ; ) {
      const { done, value } = await reader.read();
      if (done) return;
      rest.push(value);
      if (!value.includes("\n")) continue;
      const lines = rest.join("").split("\n");
      rest = [lines.pop()];
      for (const line of lines) {
        const { result, error } = JSON.parse(line);
        if (error) throw new ApiError(error.message, error.code);
        if (result.canceled && !result.compact_revision) throw new ApiError(result.cancel_reason, CODES.denied);
        if (receive(result)) return;
      }
    }
  } catch (error) {
    throw error instanceof ApiError ? error : new ApiError("The node has not sent its whole response.", null);
  } finally {
    reader.cancel().catch(() => {});
  }
}

/** Asks for a name and a password. Errors: the user cancels. */
async function logIn(reason) {
  pendingLogin ??= openLogin(reason).finally(() => (pendingLogin = null));
  if (!(await pendingLogin)) throw new ApiError("Log in to see and change keys and members.", CODES.unauthenticated);
}

function openLogin(reason) {
  const name = h("input", { name: "username", autocomplete: "username", required: true, autofocus: true });
  const password = h("input", { type: "password", autocomplete: "current-password" });
  const run = async () => {
    const credentials = JSON.stringify({ name: name.value, password: password.value });
    setSession(null);
    const response = await post("auth/authenticate", credentials);
    setSession({ name: name.value, token: (await response.json()).token });
    showAccount();
  };
  const content = [h("p", {}, reason), field("Name", name), field("Password", password)];
  return openDialog({ title: "Log in", content, action: "Log in", run });
}

/** Forgets the session and everything that was read with it. */
function logOut() {
  setSession(null);
  location.reload();
}

/** Shows who is logged in. */
function showAccount() {
  const logInAgain = () => logIn("This cluster has users.").then(navigate, () => {});
  show(
    byId("account"),
    session && h("span", { class: "quiet user" }, session.name),
    session && h("button", { type: "button", class: "plain", click: logOut }, "Log out"),
    !session && hasUsers && h("button", { type: "button", class: "plain", click: logInAgain }, "Log in"),
  );
}

/** Determines whether the cluster has users, and whether a stored session is still valid, without a dialog. */
async function detectUsers() {
  const used = session;
  const error = await post("auth/status", "{}").then(() => null, (cause) => cause);
  if (error?.needsLogin && used === session) setSession(null);
  hasUsers = session !== null || (error?.needsLogin ?? false);
  showAccount();
}
