// The view of the leases.

/** The most leases that are shown. Each takes a request. */
const LEASES_MAX = 100;

/** The most keys that are shown of each. */
const LEASE_KEYS_MAX = 5;

async function leaseTable() {
  const { leases = [] } = await call("lease/leases");
  // The user may not be permitted to read the keys.
  const read = ({ ID }) => call("lease/timetolive", { ID, keys: true }).catch((error) => {
    if (!error.isDenied) throw error;
    return call("lease/timetolive", { ID }).then((lease) => ({ ...lease, isDenied: true }));
  });
  const found = await Promise.all(leases.slice(0, LEASES_MAX).map(read));
  const rows = found.filter(({ TTL = 0 }) => TTL >= 0).map(({ ID, TTL = 0, grantedTTL, keys = [], isDenied }) => {
    const link = (key) => h("a", { href: addressOf(key, key) }, h("code", {}, formatKey(key)));
    const others = keys.length - LEASE_KEYS_MAX;
    return [
      h("code", {}, leaseName(ID)),
      [`${formatSeconds(Number(TTL))} of ${formatSeconds(Number(grantedTTL))}`, meter(TTL / grantedTTL)],
      isDenied ? "not readable" : [keys.slice(0, LEASE_KEYS_MAX).map(fromBase64).map(link), others > 0 && `and ${formatCount(others)} more`],
    ];
  });
  if (rows.length === 0) return h("p", { class: "empty" }, "There are no leases.");
  const rest = leases.length > LEASES_MAX && h("p", { class: "empty" }, `These are ${LEASES_MAX} of ${formatCount(leases.length)} leases.`);
  return [listTable(["Lease", "Time left", "Keys"], rows), rest];
}
