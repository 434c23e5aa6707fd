"""Derives from the exported items what programs can rely on. Each promise is a public path and a line of text.

A type or trait is described under one of its paths; the others promise to be the `same as` that one.

Not covered are the values of constants, the rules of macros, the auto traits of `async fn` and `impl Trait` results, and
the members of types that occur in signatures without being exported.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from signatures import Scope, foreign_name, variant_of
from workspace import Export, Foreign, InputError, Item, Json, Workspace

TYPE_KINDS = {"struct", "enum", "trait"}
# Traits that the compiler implements and stable programs cannot name.
UNSTABLE_TRAITS = {"Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}

# The promise that a `match` or a literal can name all variants or fields.
FROZEN = "frozen"


class Promise(NamedTuple):
    path: str
    text: str


def promises(workspace: Workspace, roots: list[str], listed: set[Promise]) -> set[Promise]:
    """Returns the promises of these crates. `listed` only selects among the paths of a type."""
    exports = [export for root in roots for export in workspace.exports(root) if not export.is_hidden]
    names = main_paths(exports, listed)
    found = set()
    for export in exports:
        item = export.item
        if isinstance(item, Foreign):
            found.add(Promise(export.path, f"same as {foreign_name(item)}"))
        elif names.get(item, export.path) != export.path:
            found.add(Promise(export.path, f"same as {names[item]}"))
        else:
            scope = Scope(workspace, names, item.crate)
            found |= {Promise(export.path, text) for text in describe(scope, item)}
    # An implementation can be in another crate than its type.
    for crate in workspace.crates.values():
        for item in crate.root.children(list(crate.index)):
            if item.kind == "impl" and not item.is_hidden:
                found.update(implementation(Scope(workspace, names, crate), item))
    return found


def main_paths(exports: list[Export], listed: set[Promise]) -> dict[Item, str]:
    """Chooses a path for each type. That of the listing comes first, so that a new alias changes no signature."""
    described = {promise.path for promise in listed if not promise.text.startswith("same as ")}
    ranked = defaultdict(list)
    for export in exports:
        item = export.item
        if isinstance(item, Item) and item.kind in TYPE_KINDS:
            is_renamed = not export.path.endswith(f"::{item.name}")
            ranked[item].append((export.path not in described, is_renamed, len(export.path), export.path))
    return {item: min(paths)[-1] for item, paths in ranked.items()}


def describe(scope: Scope, item: Item) -> Iterator[str]:
    if item.kind in TYPE_KINDS or item.kind == "type_alias":
        generics = item.inner["generics"]
        scope = scope.with_generics(generics["params"])
        header = scope.parameters(generics) + scope.where(generics)
    match item.kind:
        case "module" | "macro" | "variant":
            yield item.kind
        case "function":
            yield from function(scope, item, "")
        case "constant" | "static":
            yield f"{item.kind}: {scope.type(item.inner['type'])}"
        case "type_alias":
            yield f"type{header} = {scope.type(item.inner['type'])}"
        case "struct":
            yield f"struct{header}"
            yield from struct(scope, item)
        case "enum":
            yield f"enum{header}"
            yield from enum(scope, item)
        case "trait":
            supertraits = f": {scope.bounds(item.inner['bounds'])}" if item.inner["bounds"] else ""
            yield f"{'unsafe ' if item.inner['is_unsafe'] else ''}trait{header}{supertraits}"
            yield from trait(scope, item)
        case _:
            raise InputError(f"the {item.kind} {item.name} is exported. Add its kind to .ci/api-check/promises.py")


def function(scope: Scope, item: Item, name: str) -> Iterator[str]:
    yield scope.function(name, item.inner)
    # A promise of its own, so that a function may become `const`.
    if item.inner["header"]["is_const"]:
        yield f"const fn {name}".rstrip()


def fields_of(item: Item) -> tuple[str, list[Item]]:
    """Returns the shape of a struct or variant, as it follows the name in a pattern, and its fields."""
    kind, data = variant_of(item.inner["kind"])
    if data is None:
        return "", []
    if kind == "tuple":
        return "(..)", item.children(data)
    return " {..}", item.children(data["fields"])


def struct(scope: Scope, item: Item) -> Iterator[str]:
    shape, fields = fields_of(item)
    public = [field for field in fields if field.is_public and not field.is_hidden]
    for field in public:
        yield f"field {field.name}: {scope.type(field.inner)}"
    if public == fields and not item.is_non_exhaustive:
        yield FROZEN
        yield f"literal Self{shape}"


def enum(scope: Scope, item: Item) -> Iterator[str]:
    variants = item.children(item.inner["variants"])
    visible = [variant for variant in variants if not variant.is_hidden]
    if visible == variants and not item.is_non_exhaustive:
        yield FROZEN
    for variant in visible:
        shape, fields = fields_of(variant)
        typed = [f"{field.name}: {scope.type(field.inner)}" for field in fields]
        discriminant = variant.inner["discriminant"]
        value = f" = {discriminant['value']}" if discriminant else ""
        if variant.is_non_exhaustive:
            yield f"variant {variant.name}{shape}{value}, non-exhaustive"
            yield from (f"in {variant.name}: field {field}" for field in typed)
        elif shape == "(..)":
            yield f"variant {variant.name}({scope.types([field.inner for field in fields])}){value}"
        else:
            yield f"variant {variant.name}{shape.replace('..', ', '.join(sorted(typed)))}{value}"


def trait(scope: Scope, item: Item) -> Iterator[str]:
    if item.inner["is_dyn_compatible"]:
        yield "dyn compatible"
    for member in item.children(item.inner["items"]):
        if not member.is_hidden:
            yield from associated(scope, member)
        default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[member.kind]
        if not member.inner[default]:
            yield f"requires {member.name}"


def associated(scope: Scope, item: Item) -> Iterator[str]:
    if item.kind == "function":
        yield from function(scope, item, item.name)
    elif item.kind == "assoc_const":
        yield f"constant {item.name}: {scope.type(item.inner['type'])}"
    else:
        scope = scope.with_generics(item.inner["generics"]["params"])
        bounds = f": {scope.bounds(item.inner['bounds'])}" if item.inner["bounds"] else ""
        value = f" = {scope.type(item.inner['type'])}" if item.inner["type"] else ""
        yield f"type {item.name}{bounds}{value}"


def implementation(scope: Scope, item: Item) -> Iterator[Promise]:
    """Returns the promises of an `impl` block, under the first exported type or trait that its header names."""
    block = item.inner
    if block["blanket_impl"] or block["is_negative"] or is_unstable(block["trait"]):
        return
    generics = block["generics"]
    scope = scope.with_generics(generics["params"])
    self_type = scope.type(block["for"])
    scope = replace(scope, self_type=self_type)
    implemented = scope.path(block["trait"]) if block["trait"] else None
    if not scope.mentioned or any(mentioned not in scope.names for mentioned in scope.mentioned):
        return
    path = scope.names[scope.mentioned[0]]
    subject = ("" if self_type == path else f" for {self_type}") + scope.where(generics)
    members = item.children(block["items"])
    if implemented:
        types = [text for member in members if member.kind == "assoc_type" for text in associated(scope, member)]
        yield Promise(path, ", ".join([f"impl {implemented}{subject}", *sorted(types)]))
        return
    for member in members:
        if member.is_public and not member.is_hidden:
            yield from (Promise(path, text + (f",{subject}" if subject else "")) for text in associated(scope, member))


def is_unstable(trait_path: Json) -> bool:
    return trait_path is not None and trait_path["path"].split("::")[-1] in UNSTABLE_TRAITS
