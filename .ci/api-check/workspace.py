"""Joins rustdoc's JSON of several crates, and finds the paths by which programs can import their items."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Json = Any

FORMAT_VERSION = 61
VALUE_KINDS = {"function", "constant", "static"}


class InputError(Exception):
    """A file that cannot be used. The message names the remedy."""


class Crate:
    """The JSON of one crate, with its private and hidden items."""

    def __init__(self, file: Path) -> None:
        try:
            document = json.loads(file.read_bytes())
        except (OSError, ValueError) as error:
            raise InputError(f"cannot read {file}: {error}. Run `cargo clean --doc`, then .ci/api") from error
        version = document.get("format_version")
        if version != FORMAT_VERSION:
            raise InputError(
                f"{file} has format {version}, but only {FORMAT_VERSION} is known. Use Rust 1.100, or adapt "
                ".ci/api-check to the changelog of the crate rustdoc-types and raise FORMAT_VERSION"
            )
        self.index: dict[int, Json] = {int(id): item for id, item in document["index"].items()}
        self.paths: dict[int, Json] = {int(id): summary for id, summary in document["paths"].items()}
        self.dependencies: list[str] = [crate["name"] for crate in document["external_crates"].values()]
        self.root = Item(self, document["root"])


@dataclass(frozen=True)
class Item:
    """An item in the crate that defines it."""

    crate: Crate
    id: int

    @property
    def json(self) -> Json:
        return self.crate.index[self.id]

    @property
    def name(self) -> str:
        return str(self.json["name"])

    @property
    def kind(self) -> str:
        return str(next(iter(self.json["inner"])))

    @property
    def inner(self) -> Json:
        return self.json["inner"][self.kind]

    @property
    def is_public(self) -> bool:
        return bool(self.json["visibility"] == "public")

    @property
    def is_hidden(self) -> bool:
        return {"other": "#[doc(hidden)]"} in self.json["attrs"]

    @property
    def is_non_exhaustive(self) -> bool:
        return "non_exhaustive" in self.json["attrs"]

    def children(self, ids: list[int]) -> list["Item"]:
        return [Item(self.crate, id) for id in ids]


@dataclass(frozen=True)
class Foreign:
    """An item from outside the workspace, by the path of its definition."""

    path: tuple[str, ...]
    kind: str


@dataclass(frozen=True)
class Export:
    """A name or path by which an item can be imported."""

    path: str
    item: Item | Foreign
    is_hidden: bool

    @property
    def key(self) -> tuple[str, bool, bool]:
        """The name with its namespace: a type, a value and a macro can have the same name."""
        return self.path, self.item.kind in VALUE_KINDS, self.item.kind == "macro"


class Workspace:
    """The given crates, and those of their dependencies that have JSON in the same directory."""

    def __init__(self, directory: Path, roots: list[str]) -> None:
        self.crates: dict[str, Crate] = {}
        pending = list(roots)
        while pending:
            name = pending.pop()
            if name not in self.crates:
                crate = self.crates[name] = Crate(directory / f"{name}.json")
                pending += [other for other in crate.dependencies if (directory / f"{other}.json").exists()]
        self.definitions = {
            Foreign(tuple(summary["path"]), summary["kind"]): Item(crate, id)
            for crate in self.crates.values()
            for id, summary in crate.paths.items()
            if summary["crate_id"] == 0 and id in crate.index
        }

    def resolve(self, crate: Crate, id: int) -> Item | Foreign:
        """Returns the definition to which an id refers. Ids are valid in one crate only; paths connect the crates."""
        if id in crate.index and crate.index[id]["crate_id"] == 0:
            return Item(crate, id)
        summary = crate.paths[id]
        foreign = Foreign(tuple(summary["path"]), summary["kind"])
        if foreign.path[0] in self.crates and foreign not in self.definitions:
            raise InputError(f"the JSON lacks {'::'.join(foreign.path)}. Run `cargo clean --doc`, then .ci/api")
        return self.definitions.get(foreign, foreign)

    def exports(self, root: str) -> list[Export]:
        """Returns all paths that begin with the name of this crate."""
        return list(self._walk(Export(root, self.crates[root].root, is_hidden=False), ()))

    def _walk(self, export: Export, parents: tuple[Item, ...]) -> Iterator[Export]:
        yield export
        module = export.item
        if isinstance(module, Item) and module.kind == "module" and module not in parents:
            for member in self._members(module, ()):
                child = Export(f"{export.path}::{member.path}", member.item, export.is_hidden or member.is_hidden)
                yield from self._walk(child, (*parents, module))

    def _members(self, module: Item, importers: tuple[Item, ...]) -> list[Export]:
        """Returns the public names in a module or enum. `importers` are the modules whose globs have led here."""
        if module in importers:
            return []
        if module.kind == "enum":
            return [Export(item.name, item, item.is_hidden) for item in module.children(module.inner["variants"])]
        named: list[Export] = []
        globbed: list[Export] = []
        private = set()
        for item in module.children(module.inner["items"]):
            if item.kind == "use" and item.inner["is_glob"]:
                globbed += self._glob(item, (*importers, module)) if item.is_public else []
            elif item.is_public:
                named.append(self._named(item))
            elif item.kind != "impl":
                private.add(self._named(item).key)
        # A name that the module states, even a private one, shadows that of a glob.
        members = {member.key: member for member in globbed if member.key not in private}
        members.update({member.key: member for member in named})
        return list(members.values())

    def _named(self, item: Item) -> Export:
        if item.kind != "use":
            return Export(item.name, item, item.is_hidden)
        if item.inner["id"] is None:
            return Export(item.inner["name"], Foreign((item.inner["source"],), "primitive"), item.is_hidden)
        target = self.resolve(item.crate, item.inner["id"])
        return Export(item.inner["name"], target, item.is_hidden or (isinstance(target, Item) and target.is_hidden))

    def _glob(self, glob: Item, importers: tuple[Item, ...]) -> list[Export]:
        source = self.resolve(glob.crate, glob.inner["id"])
        if isinstance(source, Foreign):
            raise InputError(f"`pub use {glob.inner['source']}::*` exports items from outside the workspace. Name each")
        members = self._members(source, importers)
        return [Export(member.path, member.item, member.is_hidden or glob.is_hidden) for member in members]
