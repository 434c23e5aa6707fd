"""The measurements of checker.sh. The argument is the folder with the programs."""

import collections
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

BIN = Path(sys.argv[1])
CHECKER = BIN / "sisyphus-check"
VERDICTS = {0: "linearizable", 1: "violation", 2: "refused", 3: "undecided"}
WORKLOADS = ["set", "counter", "bank", "list-append", "rw-register", "fifo-queue"]
# Operations, clients, keys, values (0: each is written once), stale reads.
REGISTERS = [(10_000, 50, 1, 0, 1), (10_000, 30, 1, 5, 0), (10_000, 50, 1, 5, 0), (1_000_000, 50, 1_000, 0, 0)]


class Run(NamedTuple):
    verdict: str
    seconds: float
    megabytes: float

    def __str__(self) -> str:
        return f"{self.verdict:<12} {self.seconds:6.2f} s {self.megabytes:5.0f} MB"


def run(program: Path, history: Path, *flags: str) -> Run:
    began = time.monotonic()
    child = subprocess.Popen([program, history, *flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    _, status, usage = os.wait4(child.pid, 0)
    child.returncode = os.waitstatus_to_exitcode(status)
    megabytes = usage.ru_maxrss / (1e6 if sys.platform == "darwin" else 1e6 / 1024)
    return Run(VERDICTS.get(child.returncode, "crashed"), time.monotonic() - began, megabytes)


def fastest(program: Path, history: Path, *flags: str) -> Run:
    return min((run(program, history, *flags) for _ in range(3)), key=lambda one: one.seconds)


def generate(history: Path, example: str, *arguments: object) -> None:
    with history.open("wb") as out:
        subprocess.run([str(BIN / "examples" / example), *map(str, arguments)], stdout=out, check=True)


def measure_workloads(history: Path) -> None:
    print("100,000 operations of 10 clients, 5 % unknown outcomes (target: 2 s, 300 MB); ten times as many (12 x, 10 x)")
    for workload in WORKLOADS:
        flags = ["--model", workload] if workload == "fifo-queue" else []
        for mistake in [[], ["--mistake"]]:
            runs = []
            for operations in [100_000, 1_000_000]:
                generate(history, "workload", workload, operations, *mistake)
                runs.append(fastest(CHECKER, history, *flags))
            small, large = runs
            title = f"{workload}, {'one anomaly' if mistake else 'correct'}"
            ratios = f"{large.seconds / small.seconds:4.1f} x the time, {large.megabytes / small.megabytes:4.1f} x the memory"
            print(f"  {title:<25} {small}   {large.verdict:<12} {ratios}", flush=True)


def measure_registers(history: Path, peer: str | None) -> None:
    print("registers: operations, clients, keys, values, stale reads")
    for shape in REGISTERS:
        generate(history, "generate", *shape)
        own = fastest(CHECKER, history, "--timeout", "10s")
        line = f"  {' '.join(map(str, shape)):<25} {own}"
        if peer:
            other = fastest(Path(peer), history, "--timeout", "10s")
            line += f"   peer: {other}   {own.seconds / other.seconds:.2f} x its time"
        print(line, flush=True)


def measure_folder(folder: Path) -> None:
    runs = [run(CHECKER, file) for file in sorted(folder.iterdir())]
    verdicts = collections.Counter(one.verdict for one in runs)
    print(f"{folder}: {dict(verdicts)}; {sum(one.seconds for one in runs):.2f} s with the start of each process")


with tempfile.TemporaryDirectory() as work:
    measure_workloads(Path(work) / "history")
    measure_registers(Path(work) / "history", os.environ.get("PEER"))
if "HISTORIES" in os.environ:
    measure_folder(Path(os.environ["HISTORIES"]))
