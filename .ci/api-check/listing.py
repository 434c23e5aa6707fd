"""Reads and writes the listing: a file for each crate, in which each path is followed by its indented promises.

    sisyphus::lsm::Range
      field start: bytes::Bytes
      impl Clone | Send | Sync
      struct

Traits without arguments or conditions share one line.
"""

import re
from itertools import groupby
from pathlib import Path

from promises import Promise
from workspace import InputError

HEADER = "# The public items that programs rely on. `.ci/api` checks them, and `.ci/api --add` adds new ones."
INDENT = "  "
SEPARATOR = " | "


def read(file: Path) -> set[Promise]:
    """Returns the promises in a file; none if it does not exist."""
    promises = set()
    path = None
    lines = file.read_text().splitlines() if file.exists() else []
    for number, line in enumerate(lines, start=1):
        if not line or line.startswith("#"):
            continue
        if re.fullmatch(r"\w+(::\w+)*", line):
            path = line
        elif path and line.startswith(INDENT):
            first, *traits = line.strip().split(SEPARATOR)
            promises.add(Promise(path, first))
            promises |= {Promise(path, f"impl {trait}") for trait in traits}
        else:
            raise InputError(f"{file}:{number}: expected a path, or an indented line below one. Correct the line")
    return promises


def write(file: Path, promises: set[Promise]) -> None:
    lines = [HEADER]
    for path, group in groupby(sorted(promises), key=lambda promise: promise.path):
        texts = [promise.text for promise in group]
        plain = [text for text in texts if re.fullmatch(r"impl [\w:]+", text)]
        lines.append(path)
        lines += [INDENT + text for text in texts if text not in plain]
        if plain:
            lines.append(f"{INDENT}impl {SEPARATOR.join(text.removeprefix('impl ') for text in plain)}")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("\n".join(lines) + "\n")
