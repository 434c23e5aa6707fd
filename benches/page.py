#!/usr/bin/env python3
"""Runs the commands in docs/benchmarks.txt, and writes their output into that file.

    benches/page.py                   all of them
    benches/page.py failover sizing   those that contain one of these texts

docs/benchmarks.md says what to build and install first, and sums up the figures.
The output of a command that fails is not written.
"""

import argparse
import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs" / "benchmarks.txt"

# A block with one command and its output.
BLOCK = re.compile(r"^\$ ([^\n]+)\n.*?(?=^\n\$ |\Z)", re.MULTILINE | re.DOTALL)


def measure(command: str) -> str | None:
    """Shows the output of a command while it runs. Returns it, unless the command fails."""
    print(f"$ {command}", flush=True)
    environment = {"BIN": "target/release", **os.environ}
    lines = []
    with subprocess.Popen(command, shell=True, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True) as child:
        for line in child.stdout or []:
            lines.append(line.rstrip())
            print(lines[-1], flush=True)
    return "\n".join(lines).strip("\n") if child.returncode == 0 else None


def record(command: str, output: str) -> None:
    """Replaces the output of a command in the page."""
    block = f"$ {command}\n{output}\n"
    page = BLOCK.sub(lambda old: block if old[1] == command else old[0], PAGE.read_text("utf-8"))
    PAGE.write_text(page, "utf-8")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("texts", nargs="*", default=[""])
    texts: list[str] = parser.parse_args().texts
    commands: list[str] = BLOCK.findall(PAGE.read_text("utf-8"))
    for text in texts:
        if not any(text in command for command in commands):
            parser.error("\n  ".join([f"no command contains `{text}`; the page has:", *commands]))
    failed = []
    for command in commands:
        if not any(text in command for text in texts):
            continue
        output = measure(command)
        if output is None:
            failed.append(command)
        else:
            record(command, output)
    if failed:
        sys.exit("\n  ".join(["these commands failed, and keep their earlier output:", *failed]))


if __name__ == "__main__":
    main()
