// The view of the users and roles.

/** The most users, and the most roles, that are shown. Each takes a request. */
const USERS_MAX = 200;

async function userTables() {
  const [{ users = [] }, { roles = [] }] = await Promise.all([call("auth/user/list"), call("auth/role/list")]);
  if (users.length + roles.length === 0) return h("p", { class: "empty" }, "There are no users. Add one with sicli user add.");
  const user = async (name) => [h("b", {}, name), ((await call("auth/user/get", { name })).roles ?? []).join(", ")];
  const role = async (name) => {
    const { perm = [] } = name === "root" ? {} : await call("auth/role/get", { role: name });
    return [h("b", {}, name), name === "root" ? "everything" : perm.map(describePermission)];
  };
  const rows = (names, row) => Promise.all(names.slice(0, USERS_MAX).map(row));
  const isCut = Math.max(users.length, roles.length) > USERS_MAX;
  return [
    listTable(["User", "Roles"], await rows(users, user)),
    listTable(["Role", "Permissions"], await rows(roles, role)),
    isCut && h("p", { class: "empty" }, `Only the first ${USERS_MAX} are shown.`),
  ];
}

function describePermission({ permType = "READ", key, range_end: rangeEnd }) {
  const [start, end] = [fromBase64(key), fromBase64(rangeEnd)];
  const code = (bytes) => h("code", {}, formatKey(bytes));
  const access = { READ: "read", WRITE: "write", READWRITE: "read and write" }[permType];
  if (end.length === 0) return h("div", {}, `${access} the key `, code(start));
  if (isSame(end, Uint8Array.of(0))) return h("div", {}, `${access} all keys`, !isSame(start, end) && [" from ", code(start)]);
  if (isSame(end, endOf(start))) return h("div", {}, `${access} the prefix `, code(start));
  return h("div", {}, `${access} from `, code(start), " to before ", code(end));
}
