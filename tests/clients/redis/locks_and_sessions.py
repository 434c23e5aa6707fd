"""redis-py with its lock, and Django's cache and sessions. `run.sh` starts this."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import django
import redis
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache

SECONDS = 6
THREADS = 3


def count_under_lock(url, until):
    """Increments a key by a read and a write, which only the lock makes atomic. Returns how often."""
    client, rounds = redis.Redis.from_url(url), 0
    while time.monotonic() < until:
        with client.lock("python:lock", timeout=30, sleep=0.005) as lock:
            lock.extend(1)
            client.set("python:count", int(client.get("python:count") or 0) + 1)
        client.pipeline().incr("python:piped").expire("python:piped", 600).execute()
        rounds += 1
    return rounds


def use_django(until):
    """Uses the cache and a session. Returns how often."""
    session, rounds = SessionStore(), 0
    session.create()
    assert cache.add("visits", 0, 600)
    while time.monotonic() < until:
        rounds += 1
        assert cache.incr("visits") == rounds
        assert not cache.add("visits", 0)
        cache.set_many({"a": [rounds], "b": "é"}, 60)
        assert cache.get_many(["a", "b", "c"]) == {"a": [rounds], "b": "é"}
        assert cache.touch("a", None)
        assert cache.delete("b")
        session["rounds"] = rounds
        session.save()
        session.cycle_key()
        assert SessionStore(session.session_key)["rounds"] == rounds
    return rounds


def main(port, clears=None):
    url = f"redis://127.0.0.1:{port}"
    backend = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}
    settings.configure(SECRET_KEY="test", CACHES={"default": backend})
    django.setup()
    client = redis.Redis.from_url(url)
    if clears:
        cache.clear()
        assert client.dbsize() == 0
        return
    until = time.monotonic() + SECONDS
    with ThreadPoolExecutor(THREADS + 1) as pool:
        counters = [pool.submit(count_under_lock, url, until) for _ in range(THREADS)]
        visits = pool.submit(use_django, until).result()
        rounds = sum(counter.result() for counter in counters)
    assert client.mget("python:count", "python:piped") == [str(rounds).encode()] * 2
    print(f"redis-py {redis.__version__}: {rounds} locks; Django {django.__version__}: {visits} sessions")


if __name__ == "__main__":
    main(*sys.argv[1:])
