#!/usr/bin/env python3
"""Compares the cost of requests in two builds. It needs Linux, curl and redis-benchmark.

    benches/requests.py target/dist ../earlier/target/dist largest
    benches/requests.py target/dist ../earlier/target/dist usual

Each build runs three nodes with one thread each, and the leader receives the requests. `largest` sends the costliest ones of each
protocol. Its figures are the most CPU time that the leader's thread has used while a liveness probe waited, and its peak memory.
`usual` runs small requests, in rounds that alternate between the builds. Its figures are the medians of the rate and of the CPU
time of all nodes for each request. Both clusters get their load from the `sicli` of the second build.
"""

import argparse
import base64
import json
import os
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

NODES = 3
VALUE_BYTES = 8 << 20
# The largest MSET within the default limits has about so many keys.
KEYS = 118_000
START_SECONDS = 30
PROBE_INTERVAL_SECONDS = 0.002


class Node(NamedTuple):
    sicli: Path
    pid: int
    client_port: int
    redis_port: int


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def sicli(node: Node, arguments: str) -> bytes:
    command = [str(node.sicli), f"--endpoints=127.0.0.1:{node.client_port}", "--output=json", *arguments.split()]
    return subprocess.run(command, capture_output=True, check=True).stdout


def await_ready(node: Node) -> None:
    retries = ["--retry", str(START_SECONDS), "--retry-delay", "1", "--retry-all-errors"]
    subprocess.run(["curl", "-sf", *retries, f"http://127.0.0.1:{node.client_port}/readyz"], capture_output=True, check=True)


@contextmanager
def cluster(programs: Path, client_programs: Path) -> Iterator[list[Node]]:
    ports = free_ports(3 * NODES)
    peers, clients, redis = (ports[kind::3] for kind in range(3))
    members = [f"--member={at + 1}=127.0.0.1:{peers[at]},127.0.0.1:{clients[at]}" for at in range(NODES)]
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory())
        nodes = []
        for at in range(NODES):
            own = [f"--node={at + 1}", f"--data-dir={directory}/{at}", f"--listen-resp=127.0.0.1:{redis[at]}"]
            command = [str(programs / "sisyphus"), "serve", *members, *own]
            environment = os.environ | {"SISYPHUS_THREADS": "1"}
            process = stack.enter_context(subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(process.kill)
            nodes.append(Node(client_programs / "sicli", process.pid, clients[at], redis[at]))
        for node in nodes:
            await_ready(node)
        yield nodes


def status(node: Node) -> dict[str, Any]:
    command = ["curl", "-sf", "-d", "{}", f"http://127.0.0.1:{node.client_port}/v3/maintenance/status"]
    return dict(json.loads(subprocess.run(command, capture_output=True, check=True).stdout))


def leader(nodes: list[Node]) -> Node:
    return next(node for node in nodes if (own := status(node))["leader"] == own["header"]["member_id"])


def cpu_seconds(task: Path) -> float:
    return int((task / "schedstat").read_text().split()[0]) / 1e9


def process_cpu_seconds(node: Node) -> float:
    user, system = Path(f"/proc/{node.pid}/stat").read_text().rsplit(") ", 1)[1].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def peak_mib(node: Node) -> float:
    return int(Path(f"/proc/{node.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


# A request returns the beginning of its outcome.
Request = Callable[[Node], str]


def redis_command(*words: str) -> Request:
    frame = (f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)).encode()

    def send(node: Node) -> str:
        with socket.create_connection(("127.0.0.1", node.redis_port)) as connection:
            connection.sendall(frame)
            return connection.makefile("rb").readline().decode().strip()

    return send


def post(path: str, body: bytes, *options: str) -> Request:
    def send(node: Node) -> str:
        output = ["-o", os.devnull, "-w", "%{http_code} %header{grpc-message}"]
        command = ["curl", "-s", *output, *options, "--data-binary", "@-", f"http://127.0.0.1:{node.client_port}/{path}"]
        return subprocess.run(command, input=body, capture_output=True, check=False).stdout.decode()

    return send


def grpc_call(method: str, message: bytes) -> Request:
    body = b"\0" + len(message).to_bytes(4, "big") + message
    return post(f"etcdserverpb.{method}", body, "--http2-prior-knowledge", "-H", "content-type: application/grpc")


def field(number: int, content: bytes) -> bytes:
    """Encodes a field of protobuf that has a length."""
    head = [number << 3 | 2]
    length = len(content)
    while length > 127:
        head.append(length & 127 | 128)
        length >>= 7
    return bytes([*head, length]) + content


def largest_requests() -> dict[str, Request]:
    names = [f"k{number}" for number in range(2 * KEYS)]
    groups = [[f"put/{outer}/{inner}".encode() for inner in range(128)] for outer in range(128)]
    grpc_txn = b"".join(field(2, field(4, b"".join(field(2, field(2, field(1, key))) for key in keys))) for keys in groups)
    json_puts = [[{"request_put": {"key": base64.b64encode(key).decode()}} for key in keys] for keys in groups]
    json_txn = {"success": [{"request_txn": {"success": puts}} for puts in json_puts]}
    json_put = {"key": "bGFyZ2U=", "value": "AAAA" * (VALUE_BYTES // 3)}
    return {
        "gRPC put, 8 MiB": grpc_call("KV/Put", field(1, b"large") + field(2, bytes(VALUE_BYTES))),
        "gRPC txn, 16,384 puts": grpc_call("KV/Txn", grpc_txn),
        "JSON put, 8 MiB": post("v3/kv/put", json.dumps(json_put).encode()),
        "JSON txn, 16,384 puts": post("v3/kv/txn", json.dumps(json_txn).encode()),
        "SET, 8 MiB": redis_command("SET", "large", "v" * VALUE_BYTES),
        "MSET, 10,000 keys": redis_command("MSET", *names[:20_000]),
        "MSET, 118,000 keys": redis_command("MSET", *names),
        "MGET, 118,000 keys": redis_command("MGET", *names[::2]),
        "DEL, 59,000 keys": redis_command("DEL", *names[::4]),
        "EVAL, endless loop": redis_command("EVAL", "while true do end", "0"),
    }


def longest_probe_ms(node: Node, request: Request) -> tuple[float, str]:
    """Returns the longest delay of a probe while the node serves a request, and the outcome of that."""
    main_thread = Path(f"/proc/{node.pid}")
    longest = 0.0
    with socket.create_connection(("127.0.0.1", node.client_port)) as probes, ThreadPoolExecutor(1) as pool:
        outcome = pool.submit(request, node)
        while not outcome.done():
            before = cpu_seconds(main_thread)
            probes.sendall(b"HEAD /livez HTTP/1.1\r\nHost: node\r\n\r\n")
            probes.recv(1024)
            longest = max(longest, cpu_seconds(main_thread) - before)
            time.sleep(PROBE_INTERVAL_SECONDS)
        return longest * 1e3, outcome.result()


def compared(ours: float, theirs: float) -> str:
    return f"{ours:9.1f} {theirs:9.1f} {ours / max(theirs, 1e-9):6.2f}"


def measure_largest(builds: list[Path]) -> None:
    requests = largest_requests()
    for shards in [1, 4]:
        print(f"{f'{shards} shard(s)':<24} {'probe delay, ms':>26} {'peak memory, MiB':>26}  outcomes")
        with cluster(builds[0], builds[1]) as our_nodes, cluster(builds[1], builds[1]) as their_nodes:
            ours = leader(our_nodes)
            theirs = leader(their_nodes)
            if shards > 1:
                for node in [ours, theirs]:
                    sicli(node, f"shard split {shards} --confirm")
            terms = {node: int(status(node)["raftTerm"]) for node in [ours, theirs]}
            for name, request in requests.items():
                our_ms, our_outcome = longest_probe_ms(ours, request)
                their_ms, their_outcome = longest_probe_ms(theirs, request)
                figures = f"{compared(our_ms, their_ms)} {compared(peak_mib(ours), peak_mib(theirs))}"
                print(f"{name:<24} {figures}  {our_outcome:.30} | {their_outcome:.30}", flush=True)
            print("elections:", " | ".join(str(int(status(node)["raftTerm"]) - term) for node, term in terms.items()))


# A load returns the number of its requests, and their rate per second.
Load = Callable[[Node], tuple[float, float]]


def redis_load(count: int, pipeline: int, command: str, node: Node) -> tuple[float, float]:
    flags = f"-p {node.redis_port} -c 64 -r 10000 -n {count} -P {pipeline} --csv {command}"
    output = subprocess.run(["redis-benchmark", *flags.split()], capture_output=True, text=True, check=True).stdout
    return count, float(output.splitlines()[-1].split('","')[1])


def grpc_load(clients: int, reads_share: float, node: Node) -> tuple[float, float]:
    seconds = 2
    flags = f"--clients={clients} --reads={reads_share} --duration={seconds}s --keys=10000 --value-bytes=100"
    rate = float(json.loads(sicli(node, f"workload --api=etcd {flags}"))["ops_per_s"])
    return rate * seconds, rate


LOADS: dict[str, Load] = {
    "gRPC put": partial(grpc_load, 64, 0),
    "gRPC put, one client": partial(grpc_load, 1, 0),
    "gRPC get": partial(grpc_load, 64, 1),
    "SET": partial(redis_load, 50_000, 1, f"set k:__rand_int__ {'v' * 100}"),
    "SET, pipelined": partial(redis_load, 200_000, 16, f"set k:__rand_int__ {'v' * 100}"),
    "GET": partial(redis_load, 100_000, 1, "get k:__rand_int__"),
    "GET, pipelined": partial(redis_load, 600_000, 16, "get k:__rand_int__"),
}


def run_load(nodes: list[Node], load: Load) -> tuple[float, float]:
    """Returns the rate of a load at the leader, and the CPU time of all nodes for each request in microseconds."""
    node = leader(nodes)
    before = sum(map(process_cpu_seconds, nodes))
    count, rate = load(node)
    return rate, (sum(map(process_cpu_seconds, nodes)) - before) / count * 1e6


def measure_usual(builds: list[Path], rounds: int) -> None:
    print(f"{'':<24} {'requests per second':>26} {'CPU time of each, us':>26}")
    with cluster(builds[0], builds[1]) as ours, cluster(builds[1], builds[1]) as theirs:
        for name, load in LOADS.items():
            our_runs: list[tuple[float, float]] = []
            their_runs: list[tuple[float, float]] = []
            turns = [(ours, our_runs), (theirs, their_runs)]
            for _ in range(rounds):
                for nodes, runs in turns:
                    runs.append(run_load(nodes, load))
                turns.reverse()
            our_rate, our_us = map(statistics.median, zip(*our_runs, strict=True))
            their_rate, their_us = map(statistics.median, zip(*their_runs, strict=True))
            print(f"{name:<24} {compared(our_rate, their_rate)} {compared(our_us, their_us)}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("builds", nargs=2, type=Path, help="two folders with sisyphus and sicli; a ratio is first / second")
    parser.add_argument("requests", choices=["largest", "usual"])
    parser.add_argument("--rounds", type=int, default=9, help="the number of rounds of `usual`")
    arguments = parser.parse_args()
    if arguments.requests == "largest":
        measure_largest(arguments.builds)
    else:
        measure_usual(arguments.builds, arguments.rounds)


if __name__ == "__main__":
    main()
