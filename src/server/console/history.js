// The versions of a key: earlier ones on request, new ones as they are written.

/** The number of versions that are read at a time. */
const VERSIONS_PER_PAGE = 8;

/** The most versions in the list. Of a key that changes all the time, the oldest ones are dropped. */
const VERSIONS_MAX = 500;

/** The longest pause before a watch is opened again, in milliseconds. */
const WATCH_PAUSE_MAX_MS = 15_000;

/** Converts a key of a response. Revisions stay texts, because they may exceed the exact range of numbers. */
function toVersion(kv) {
  const { create_revision: created, mod_revision: revision, version = "0", lease = "0" } = kv;
  return { revision, created, version, lease, value: version === "0" ? null : fromBase64(kv.value) };
}

const revisionBefore = (revision) => String(BigInt(revision) - 1n);

/** The versions of a key, newest first. A deletion is a version with the value null. */
class KeyHistory {
  constructor(key) {
    this.key = key;
    this.versions = [];
    /** The reason why there are no older versions; null if there may be some. */
    this.end = null;
    /** The deletions of the key that the node still has; null if they are not known yet. */
    this.deletions = null;
  }

  /** Reads the key as it was at a revision; now if it is "0". */
  async at(revision) {
    const response = await readRange({ key: toBase64(this.key), revision });
    this.revision ??= response.header.revision;
    return response.kvs ? toVersion(response.kvs[0]) : null;
  }

  /** Reads the present version. Returns null if the key does not exist. */
  async open() {
    const present = await this.at("0");
    if (present) this.versions.push(present);
    return present;
  }

  /** Reads some older versions. Before the creation of the key, it continues only if `searches` is true. */
  async extend(searches) {
    try {
      for (let count = 0; count < VERSIONS_PER_PAGE && !this.end; count++) {
        const oldest = this.versions.at(-1);
        const isFirst = !oldest || oldest.version === "1" || oldest.value === null;
        if (isFirst && !searches) return;
        const older = isFirst ? await this.before(oldest) : await this.at(revisionBefore(oldest.revision));
        if (older) this.versions.push(older);
        else this.end = "No older versions are kept.";
      }
    } catch (error) {
      if (!error.isCompacted) throw error;
      this.end = "Older versions were compacted.";
    }
  }

  /** Returns the version before a creation or a deletion; the last deletion if there is no `next`. */
  async before(next) {
    this.deletions ??= await this.findDeletions();
    if (next?.value === null) return this.deletions.find(({ deletion }) => deletion.revision === next.revision)?.previous;
    const isOlder = ({ deletion }) => !next || BigInt(deletion.revision) < BigInt(next.revision);
    return this.deletions.findLast(isOlder)?.deletion;
  }

  /** Finds all deletions of the key, with the versions that they deleted. The node reads its whole history for this. */
  async findDeletions() {
    let found = [];
    let start = "1";
    const receive = (response) => {
      // The history begins later: ask again from there.
      if (response.compact_revision) start = response.compact_revision;
      for (const event of response.events ?? []) {
        found.push({ deletion: toVersion(event.kv), previous: event.prev_kv ? toVersion(event.prev_kv) : null });
      }
      return response.watch_id === "-1";
    };
    for (let asked = null; asked !== start; ) {
      asked = start;
      found = [];
      const create = { key: toBase64(this.key), start_revision: start, prev_kv: true, filters: ["NOPUT"] };
      const requests = [{ create_request: create }, { progress_request: {} }];
      await authenticated(() => watchStream(requests, receive, AbortSignal.timeout(REQUEST_TIMEOUT_MS)));
    }
    return found;
  }

  /**
   * Follows the changes of the key until `signal` aborts or the user may not read it any more. Calls `changed` after each, and
   * `connected` with true or false as the stream begins and ends. Returns true if changes were missed.
   */
  async follow(signal, changed, connected) {
    let isLost = false;
    let pause = 500;
    const receive = (response) => {
      isLost = isPresent(response.compact_revision);
      if (response.created) {
        connected(true);
        pause = 500;
      }
      for (const { kv } of response.events ?? []) {
        this.versions.unshift(toVersion(kv));
        this.revision = kv.mod_revision;
      }
      if (this.versions.length > VERSIONS_MAX) {
        this.versions.length = VERSIONS_MAX;
        // The list may end with another deletion now.
        this.deletions = this.end = null;
      }
      if (response.events) changed();
      return isLost;
    };
    while (!signal.aborted && !isLost) {
      const create = { key: toBase64(this.key), start_revision: String(BigInt(this.revision) + 1n) };
      const error = await watchStream([{ create_request: create }], receive, signal).then(() => null, (error) => error);
      if (signal.aborted) return false;
      connected(false);
      if (error?.needsLogin || error?.isDenied) return false;
      await new Promise((resolve) => setTimeout(resolve, pause));
      pause = Math.min(2 * pause, WATCH_PAUSE_MAX_MS);
    }
    return isLost;
  }
}
