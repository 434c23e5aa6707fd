// ioredis with Redlock. `run.sh` starts this.
const assert = require("node:assert");
const Redis = require("ioredis");
const Redlock = require("redlock").default;

const port = Number(process.argv[2]);
const until = Date.now() + 6000;

// Increments a key by a read and a write, which only the lock makes atomic. Returns how often.
async function countUnderLock() {
  const redis = new Redis(port, "127.0.0.1");
  const redlock = new Redlock([redis], { retryCount: -1, retryDelay: 10, retryJitter: 5 });
  let rounds = 0;
  for (; Date.now() < until; rounds++) {
    const lock = await (await redlock.acquire(["node:lock", "node:other"], 30000)).extend(30000);
    await redis.set("node:count", Number(await redis.get("node:count")) + 1);
    await lock.release();
  }
  await redis.quit();
  return rounds;
}

Promise.all([countUnderLock(), countUnderLock(), countUnderLock()]).then(async (counts) => {
  const rounds = counts.reduce((a, b) => a + b);
  const redis = new Redis(port, "127.0.0.1");
  assert.equal(await redis.get("node:count"), rounds);
  await redis.quit();
  console.log(`ioredis ${require("ioredis/package.json").version} with Redlock: ${rounds} locks`);
});
