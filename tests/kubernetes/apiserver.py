"""Real kube-apiservers on nodes of this machine, and clients whose changes and watches are checked."""

import argparse
import base64
import http.client
import itertools
import json
import os
import random
import re
import secrets
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]

# The longest duration of any single step, in seconds.
PATIENCE_S = 120

# The longest time between two of the API server's checks of a resource, in seconds, with a margin.
CHECK_PERIOD_S = 450 + 30

# The API server serves watches of ConfigMaps from its cache. It passes those of Events to the store, and gives each
# Event a lease.
RESOURCES = ("configmaps", "events")
NAMESPACE = "load"
CLIENTS_PER_RESOURCE = 2
OBJECTS_PER_CLIENT = 40

# The number of changes that are acknowledged before and after each split, and after the last replacement.
CHANGES_PER_STEP = 1000

# Servers that are down keep these ports, because the system gives none of them to outgoing connections.
PORTS = range(10_000, 32_000)


class Unavailable(Exception):
    """A request got no definite answer. If it was a write, its outcome is unknown."""


def free_ports(count):
    """Unused ports. All are bound at the same time, so they differ."""
    ports = []
    with ExitStack() as sockets:
        while len(ports) < count:
            port = random.choice(PORTS)
            with suppress(OSError):
                sockets.enter_context(socket.socket()).bind(("127.0.0.1", port))
                ports.append(port)
    return ports


def collection(resource):
    return f"/api/v1/namespaces/{NAMESPACE}/{resource}"


def version_of(item):
    return int(item["metadata"]["resourceVersion"])


def value_of(item):
    return item["metadata"]["annotations"]["value"]


def assert_equal(what, left, right):
    """Compares two dictionaries, and names the first differences."""
    pairs = {key: (left.get(key), right.get(key)) for key in left | right}
    differences = [(key, one, other) for key, (one, other) in pairs.items() if one != other]
    assert not differences, f"{what} differ in {len(differences)} objects: {differences[:5]}"


class Server:
    """A process with a log, which answers HTTP on a port of 127.0.0.1."""

    def __init__(self, name, scratch, port):
        self.name, self.log, self.port = name, scratch / f"{name}.log", port
        self.process, self.headers = None, {"Content-Type": "application/json"}
        self.connections = {}  # by thread; a handshake for each request would cost more than the request

    def launch(self, command, **environment):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=os.environ | environment)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()
            self.process = None
            self.connections.clear()

    def connect(self):
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)

    @contextmanager
    def request(self, method, path, body=None):
        """Yields a successful response. A refusal, such as a conflict or a missing object, fails the test."""
        try:
            connection = self.connections.pop(threading.current_thread(), None) or self.connect()
            connection.request(method, path, body and json.dumps(body), self.headers)
            response = connection.getresponse()
            if response.status >= 300:
                problem = f"{self.name}: {method} {path}: {response.status} {response.read().decode()}"
                assert response.status >= 500 or response.status in (408, 429), problem
                raise Unavailable(problem)
            yield response
            response.read()
            # The main thread pauses for so long that the server would close its connection.
            if threading.current_thread() is not threading.main_thread():
                self.connections[threading.current_thread()] = connection
        except (OSError, http.client.HTTPException) as error:
            raise Unavailable(f"{self.name}: {method} {path}: {error!r}") from error

    def call(self, method, path, body=None):
        with self.request(method, path, body) as response:
            return json.load(response)

    def is_ready(self, path="/readyz"):
        with suppress(Unavailable), self.request("GET", path):
            return True
        return False


class Node(Server):
    def __init__(self, number, scratch, port, peer_port):
        super().__init__(f"node-{number}", scratch, port)
        self.number, self.volume = number, scratch / f"data-{number}"
        self.client, self.peer = f"127.0.0.1:{port}", f"127.0.0.1:{peer_port}"

    def serve(self, programs, *flags):
        self.launch([programs / "sisyphus", "serve", "--data-dir", self.volume, *flags])

    def start(self, programs, nodes, *flags):
        members = [f"--member={node.number}={node.peer},{node.client}" for node in nodes]
        self.serve(programs, "--node", str(self.number), *members, *flags)

    def objects(self, resource, revision):
        """The version and value of each object at a revision, read past the API server."""
        key, end = (base64.b64encode(f"/registry/{resource}/{NAMESPACE}{last}".encode()).decode() for last in "/0")
        found = self.call("POST", "/v3/kv/range", {"key": key, "range_end": end, "revision": revision})
        items = [(json.loads(base64.b64decode(kv["value"])), int(kv["mod_revision"])) for kv in found.get("kvs", [])]
        return {item["metadata"]["name"]: (version, value_of(item)) for item, version in items}


class ApiServer(Server):
    def __init__(self, name, scratch, port):
        super().__init__(name, scratch, port)
        self.folder, self.tls = scratch / name, None

    def start(self, nodes):
        token, tokens = secrets.token_hex(), self.folder / "tokens.csv"
        self.folder.mkdir(exist_ok=True)
        tokens.write_text(f"{token},test,test,system:masters\n")
        self.headers["Authorization"] = f"Bearer {token}"
        # It creates this key for its certificate before it reads that of the service accounts.
        key = self.folder / "apiserver.key"
        self.launch([
            "kube-apiserver",
            "--etcd-servers=" + ",".join(f"http://{node.client}" for node in nodes),
            "--etcd-compaction-interval=30s",
            "--storage-media-type=application/json",  # for Node.objects
            "--feature-gates=DetectCacheInconsistency=true",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",  # the others refuse that address
            f"--secure-port={self.port}",
            f"--cert-dir={self.folder}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--service-account-issuer=https://127.0.0.1",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.0.0.0/24",
        ], KUBE_WATCHCACHE_CONSISTENCY_CHECKER="true")  # an inconsistency is a panic

    def connect(self):
        self.tls = self.tls or ssl.create_default_context(cafile=self.folder / "apiserver.crt")
        return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=PATIENCE_S, context=self.tls)

    def objects(self, resource, query=""):
        """The version of a list, and the version and value of each object in it."""
        found = self.call("GET", collection(resource) + query)
        items = {item["metadata"]["name"]: (version_of(item), value_of(item)) for item in found["items"]}
        return version_of(found), items

    def checks(self):
        """How often it has compared its cache with the store, by resource and result."""
        with self.request("GET", "/metrics") as response:
            metrics = response.read().decode()
        pattern = r'^apiserver_storage_consistency_checks_total\{.*resource="(.*)",status="(.*)"\} (\d+)$'
        counts = Counter()
        for resource, status, count in re.findall(pattern, metrics, re.MULTILINE):
            counts[resource, status] += int(count)
        return counts

    def complaints(self):
        pattern = r"^panic:|^fatal error:|Observed a panic|apiserver panic|Cache consistency check failed"
        return [line for line in self.log.read_text(errors="replace").splitlines() if re.search(pattern, line)]


@dataclass
class Change:
    """A write of a client. A deletion has the last value of its object, and its answer has no version."""

    type: str
    value: str
    sent: float
    acknowledged: float | None = None
    version: int | None = None


class History:
    """What the clients did to the objects of one resource, and what its watch saw."""

    def __init__(self, api, resource):
        self.api, self.resource, self.path = api, resource, collection(resource)
        self.changes = defaultdict(list)  # by name; only the last one of a name can be unacknowledged
        self.events = []  # type, name, version and value
        self.position, _ = api.objects(resource)
        self.watches = 0

    def acknowledged(self):
        return sum(bool(change.acknowledged) for changes in list(self.changes.values()) for change in changes)

    def write(self, kind, name):
        """Makes a change, or raises Unavailable."""
        changes = self.changes[name]
        change = Change(kind, changes[-1].value if kind == "DELETED" else secrets.token_hex(8), time.monotonic())
        item = {"metadata": {"name": name, "annotations": {"value": change.value}}}
        if self.resource == "events":
            item["involvedObject"] = {"kind": "ConfigMap", "namespace": NAMESPACE, "name": name}
        changes.append(change)
        if kind == "ADDED":
            change.version = version_of(self.api.call("POST", self.path, item))
        elif kind == "MODIFIED":
            item["metadata"]["resourceVersion"] = str(changes[-2].version)
            change.version = version_of(self.api.call("PUT", f"{self.path}/{name}", item))
        else:
            self.api.call("DELETE", f"{self.path}/{name}")
        change.acknowledged = time.monotonic()

    def keep_writing(self, stop):
        """A client with objects of its own. It abandons one after a write of unknown outcome, which may yet apply."""
        names = []
        while not stop.is_set():
            if len(names) < OBJECTS_PER_CLIENT:
                kind, name = "ADDED", secrets.token_hex(8)
            else:
                kind, name = random.choice(["MODIFIED", "MODIFIED", "DELETED"]), names.pop(random.randrange(len(names)))
            try:
                self.write(kind, name)
                if kind != "DELETED":
                    names.append(name)
            except Unavailable:
                stop.wait(0.1)

    def keep_watching(self, stop):
        """Follows the resource with short watches, each of which resumes where the last one ended."""
        while not stop.is_set():
            query = f"?watch=true&allowWatchBookmarks=true&timeoutSeconds=5&resourceVersion={self.position}"
            try:
                with self.api.request("GET", self.path + query) as response:
                    self.watches += 1
                    for event in map(json.loads, response):
                        self.receive(event["type"], event["object"])
            except Unavailable:
                stop.wait(0.1)

    def receive(self, kind, item):
        if kind == "ERROR":
            assert item["code"] >= 500, f"the watch of {self.resource} cannot resume at {self.position}: {item}"
            raise Unavailable(item["message"])
        version = version_of(item)
        if kind != "BOOKMARK":
            event = (kind, item["metadata"]["name"], version, value_of(item))
            assert version > self.position, f"the watch of {self.resource} saw {event} after {self.position}"
            self.events.append(event)
        self.position = max(self.position, version)

    def verify_contents(self, objects):
        """Each object is as its last acknowledged change left it, or as a later one of unknown outcome did."""
        for name in self.changes | objects:
            changes, found = self.changes[name], objects.get(name)
            states = [None] + [None if change.type == "DELETED" else change.value for change in changes]
            acknowledged = sum(bool(change.acknowledged) for change in changes)
            assert (found and found[1]) in states[acknowledged:], f"{self.resource}/{name} is {found} after {changes}"

    def verify_watch(self, revision, objects):
        """The events are the changes, in the order of real time, and add up to the objects at a revision."""
        unseen = {name: iter(changes) for name, changes in self.changes.items()}
        replayed, last_sent = {}, 0
        for event in self.events:
            kind, name, version, value = event
            change = next(unseen[name], None)
            problem = f"the watch of {self.resource} saw {event}"
            assert change and (change.type, change.value) == (kind, value), f"{problem} instead of {change}"
            assert change.version in (None, version), f"{problem} with another version than {change}"
            assert not change.acknowledged or change.acknowledged > last_sent, f"{problem} after a later change"
            last_sent = max(last_sent, change.sent)
            if version <= revision:
                replayed[name] = None if kind == "DELETED" else (version, value)
        missed = [(name, change) for name, changes in unseen.items() for change in changes if change.acknowledged]
        assert not missed, f"the watch of {self.resource} missed {len(missed)} changes: {missed[:5]}"
        assert_equal(f"the watch and the list of {self.resource} at {revision}", replayed, objects)


class Test:
    """Nodes and API servers under load. A subclass has the steps, in `run`."""

    def __init__(self, programs, nodes, api_servers):
        self.programs, self.nodes, self.api_servers = programs, nodes, api_servers
        self.servers = [*api_servers, *nodes]
        self.api = api_servers[0]  # the one that the clients use
        self.histories, self.load, self.failures, self.comparisons = [], [], [], 0
        self.stop_load, self.stop_watches = threading.Event(), threading.Event()
        self.began = time.monotonic()

    def report(self, step):
        print(f"{time.monotonic() - self.began:4.0f} s {self.acknowledged():6} changes: {step}", flush=True)

    def acknowledged(self):
        return sum(history.acknowledged() for history in self.histories)

    def spawn(self, function, stop):
        """Starts a thread, whose failure ends the next wait."""
        def run():
            try:
                function(stop)
            except Exception as error:
                self.failures.append(error)
                raise

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def wait_for(self, what, condition, patience_s=PATIENCE_S, interval_s=0.1):
        """Waits until the condition holds, as long as no server and no thread fails."""
        deadline = time.monotonic() + patience_s
        while True:
            holds = condition()
            for server in self.servers:
                assert not server.process or server.process.poll() is None, f"{server.name} has exited"
            assert not self.failures, repr(self.failures[0])
            if holds:
                return
            assert time.monotonic() < deadline, f"not within {patience_s} s: {what}"
            time.sleep(interval_s)

    def sicli(self, *args):
        """Runs a command that must succeed. Returns what it prints as JSON."""
        endpoints = ",".join(node.client for node in self.nodes)
        command = [self.programs / "sicli", "--endpoints", endpoints, "--output", "json", "--timeout", "60s", *args]
        done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
        assert done.returncode == 0, f"sicli {' '.join(args)}: {done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def serve(self):
        wanted = self.acknowledged() + CHANGES_PER_STEP
        self.wait_for(f"{CHANGES_PER_STEP} changes are acknowledged", lambda: self.acknowledged() >= wanted)

    def compare(self, node):
        """Compares a list from the cache with a node's keys at the same revision."""
        revision, cached = self.api.objects("configmaps", "?resourceVersion=0")
        assert_equal(f"the cache and {node.name} at {revision}", cached, node.objects("configmaps", revision))
        self.comparisons += 1

    def keep_comparing(self, stop):
        nodes = itertools.cycle(self.nodes)
        while not stop.wait(0.2):
            with suppress(Unavailable):
                self.compare(next(nodes))

    def start_load(self):
        self.api.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        self.histories = [History(self.api, resource) for resource in RESOURCES]
        for history in self.histories:
            self.spawn(history.keep_watching, self.stop_watches)
            self.load += [self.spawn(history.keep_writing, self.stop_load) for _ in range(CLIENTS_PER_RESOURCE)]
        self.serve()

    def verify(self, history):
        revision, objects = self.api.objects(history.resource)
        history.verify_contents(objects)
        for node in self.nodes:
            assert_equal(f"the list and {node.name} at {revision}", objects, node.objects(history.resource, revision))
        history.write("ADDED", "last")
        self.wait_for(f"the watch of {history.resource} sees the last change",
                      lambda: history.position >= history.changes["last"][0].version)
        history.verify_watch(revision, objects)
        unknown = sum(not changes[-1].acknowledged for changes in history.changes.values())
        self.report(f"no change of {history.resource} is lost, and {unknown} had an unknown outcome; "
                    f"{history.watches} watches in turn saw {len(history.events)}, once and in order")

    def await_own_check(self, api, before):
        """Waits until the API server has checked ConfigMaps again. Each resource has its own timer."""
        def has_checked():
            checks = api.checks()
            bad = [key for key in checks if key[1] == "failure"] + [key for key in checks - before if key[1] == "error"]
            assert not bad, f"checks of the API server did not pass: {bad}"
            return checks["configmaps", "success"] > before["configmaps", "success"]

        self.wait_for("the API server checks its cache of ConfigMaps", has_checked, CHECK_PERIOD_S, interval_s=2)
        assert not api.complaints(), "the API server reports a panic or an inconsistency"
        passed = len(api.checks() - before)
        self.report(f"{api.name}'s own check has since passed for {passed} resources, ConfigMaps too; no panic")

    def finish(self):
        """Stops the load, and checks everything."""
        checks = [api.checks() for api in self.api_servers]
        self.stop_load.set()
        self.wait_for("the clients stop", lambda: not any(thread.is_alive() for thread in self.load))
        for history in self.histories:
            self.verify(history)
        self.stop_watches.set()
        for node in self.nodes:
            self.compare(node)
        self.report(f"{self.comparisons} lists from the cache equal the store at their revisions")
        for api, before in zip(self.api_servers, checks, strict=True):
            self.await_own_check(api, before)

    def end(self):
        self.stop_load.set()
        self.stop_watches.set()
        for server in self.servers:
            server.kill()


def main(description, kind):
    """Runs a kind of test. Returns the exit code."""
    argparse.ArgumentParser(description=description, formatter_class=argparse.RawTextHelpFormatter).parse_args()
    programs = Path(os.environ.get("PROGRAMS", REPOSITORY / "target/debug")).resolve()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    scratch = Path(tempfile.mkdtemp(prefix="apiserver-"))
    test = kind(scratch, programs)
    try:
        test.run()
    except (AssertionError, Unavailable, subprocess.TimeoutExpired, OSError) as error:
        complaints = [line for api in test.api_servers if api.log.exists() for line in api.complaints()]
        print(f"FAILED: {error}", *complaints[:5], f"The logs are in {scratch}.", sep="\n")
        return 1
    finally:
        test.end()
    shutil.rmtree(scratch)
    print("passed")
    return 0
