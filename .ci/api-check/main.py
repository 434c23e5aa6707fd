"""Compares rustdoc's JSON with the listing. Exit code 1 means that they differ, 2 that a file cannot be used."""

import argparse
import sys
from pathlib import Path

import listing
from promises import FROZEN, Promise, promises
from workspace import InputError, Workspace

REMOVED = "Removed or changed. Restore each, if need be as a wrapper or re-export:"
GROWN = "Added to a frozen type, or required by a released trait. Use a type that is not exported, or give a default:"
UNLISTED = "Exported but not listed. Unexport each, or promise it for all later releases by `.ci/api --add`:"


def breaks_programs(added: Promise, listed: set[Promise], listed_paths: set[str]) -> bool:
    """Returns whether an addition breaks a `match`, a literal or the implementation of a trait."""
    if added.text.startswith(("variant ", "field ")):
        return Promise(added.path, FROZEN) in listed
    return added.text.startswith("requires ") and added.path in listed_paths


def report(title: str, found: set[Promise]) -> None:
    if found:
        print(title)
        for promise in sorted(found):
            print(f"  {promise.path}: {promise.text}".rstrip(": "))


def check(json_directory: Path, listing_directory: Path, roots: list[str], add: bool) -> bool:
    files = {root: listing_directory / f"{root}.txt" for root in roots}
    listed = {promise for file in files.values() for promise in listing.read(file)}
    listed_paths = {promise.path for promise in listed}
    current = promises(Workspace(json_directory, roots), roots, listed)

    # A member of a trait may get a default.
    removed = {promise for promise in listed - current if not promise.text.startswith("requires ")}
    grown = {promise for promise in current - listed if breaks_programs(promise, listed, listed_paths)}
    unlisted = current - listed - grown
    # After a break, the additions include the changed forms, which must not enter the listing.
    if add and not removed and not grown:
        for root, file in files.items():
            listing.write(file, {promise for promise in listed | unlisted if promise.path.split("::")[0] == root})
        print(f"{len(unlisted)} promises added to {listing_directory}")
        return True

    report(REMOVED, removed)
    report(GROWN, grown)
    # The path of a new item stands for all its members.
    report(UNLISTED, {promise if promise.path in listed_paths else Promise(promise.path, "") for promise in unlisted})
    if add:
        print("Nothing was added: mend the breaks first.")
    print(f"{len(listed)} promises checked: {len(removed) + len(grown)} broken, {len(unlisted)} more are not listed")
    return not (removed or grown or unlisted)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--add", action="store_true", help="add new exports to the listing")
    parser.add_argument("json", type=Path, help="the directory with rustdoc's JSON")
    parser.add_argument("listing", type=Path, help="the directory with the listing")
    parser.add_argument("crates", nargs="+", help="the crates whose public items are promised")
    arguments = parser.parse_args()
    try:
        return 0 if check(arguments.json, arguments.listing, arguments.crates, arguments.add) else 1
    except InputError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
