"""Writes types and signatures in a form that changes only if they change for a caller.

* An exported type has its public path. Any other type of the workspace is `{Name}`, wherever it is defined.
* Type aliases are expanded.
* Parameters have no names. Generic ones are numbered, and their bounds are sorted into a `where` clause.
"""

from dataclasses import dataclass, field, replace

from workspace import Crate, Foreign, InputError, Item, Json, Workspace

STANDARD_CRATES = {"alloc", "core", "std"}
# Modules of the standard library whose items are known by their bare names.
PRELUDE = {"boxed", "clone", "cmp", "convert", "default", "iter", "marker", "option", "result", "string", "vec"}


def foreign_name(item: Foreign) -> str:
    """Returns a short name. For the standard library it omits the inner modules, which differ between releases."""
    if item.path[0] not in STANDARD_CRATES or len(item.path) < 3:
        return "::".join(dict.fromkeys(item.path))
    if item.path[1] in PRELUDE:
        return item.path[-1]
    return f"{item.path[1]}::{item.path[-1]}"


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def variant_of(value: Json) -> tuple[str, Json]:
    """Returns the name and the data of a value of one of rustdoc's enums."""
    if isinstance(value, str):
        return value, None
    [(name, data)] = value.items()
    return name, data


@dataclass(frozen=True)
class Scope:
    """The context in which types are written."""

    workspace: Workspace
    names: dict[Item, str]
    """The public path of each exported type and trait."""
    crate: Crate
    generics: dict[str, str] = field(default_factory=dict)
    """The text for each generic parameter and lifetime."""
    self_type: str = ""
    mentioned: list[Item] = field(default_factory=list)
    """The types and traits of the workspace that were written so far."""

    def with_generics(self, parameters: list[Json]) -> "Scope":
        generics = dict(self.generics)
        for parameter in parameters:
            prefix = "'l" if "lifetime" in parameter["kind"] else "T"
            generics[parameter["name"]] = f"{prefix}{len(generics)}"
        return replace(self, generics=generics)

    def generic(self, name: str) -> str:
        return self.generics.get(name, name)

    def type(self, value: Json) -> str:
        kind, data = variant_of(value)
        match kind:
            case "primitive":
                # `Infallible` is an alias of the type `!`.
                return "Infallible" if data == "never" else str(data)
            case "generic":
                return self.generic(data)
            case "resolved_path":
                text = self.path(data)
                return "Self" if text == self.self_type else text
            case "tuple":
                return f"({self.types(data)}{',' if len(data) == 1 else ''})"
            case "slice":
                return f"[{self.type(data)}]"
            case "array":
                return f"[{self.type(data['type'])}; {self.generic(data['len'])}]"
            case "borrowed_ref":
                lifetime = "" if data["lifetime"] in (None, "'_") else f"{self.generic(data['lifetime'])} "
                return f"&{lifetime}{'mut ' if data['is_mutable'] else ''}{self.type(data['type'])}"
            case "raw_pointer":
                return f"*{'mut' if data['is_mutable'] else 'const'} {self.type(data['type'])}"
            case "impl_trait":
                return f"impl {self.bounds(data)}"
            case "dyn_trait":
                traits = sorted(self.with_generics(one["generic_params"]).path(one["trait"]) for one in data["traits"])
                lifetimes = [self.generic(data["lifetime"])] if data["lifetime"] else []
                return f"dyn {' + '.join(traits + lifetimes)}"
            case "function_pointer":
                scope = self.with_generics(data["generic_params"])
                return f"{'unsafe ' if data['header']['is_unsafe'] else ''}fn{scope.signature(data['sig'])}"
            case "qualified_path":
                return f"{self.type(data['self_type'])}::{data['name']}{self.arguments(data['args'])}"
        raise InputError(f"a type of the kind `{kind}` is exported. Add it to .ci/api-check/signatures.py")

    def types(self, values: list[Json]) -> str:
        return ", ".join(self.type(value) for value in values)

    def path(self, path: Json) -> str:
        if path["id"] not in self.crate.paths and path["id"] not in self.crate.index:
            # Rustdoc omits the types that are declared inside a function, but not their `impl` blocks.
            self.mentioned.append(Item(self.crate, path["id"]))
            return f"{{{path['path']}}}"
        item = self.workspace.resolve(self.crate, path["id"])
        if isinstance(item, Foreign):
            return foreign_name(item) + self.arguments(path["args"])
        if item.kind == "type_alias":
            return self.expand(item, path["args"])
        self.mentioned.append(item)
        return self.names.get(item, f"{{{item.name}}}") + self.arguments(path["args"])

    def expand(self, alias: Item, arguments: Json) -> str:
        given = arguments["angle_bracketed"]["args"] if arguments else []
        lifetimes = [self.argument(argument) for argument in given if "lifetime" in argument]
        others = [self.argument(argument) for argument in given if "lifetime" not in argument]
        scope = replace(self, crate=alias.crate, generics={})
        for parameter in alias.inner["generics"]["params"]:
            kind, data = variant_of(parameter["kind"])
            if kind == "lifetime":
                text = lifetimes.pop(0) if lifetimes else "'_"
            elif others:
                text = others.pop(0)
            else:
                text = scope.type(data["default"]) if kind == "type" else data["default"]
            scope.generics[parameter["name"]] = text
        return scope.type(alias.inner["type"])

    def arguments(self, arguments: Json) -> str:
        if arguments is None:
            return ""
        kind, data = variant_of(arguments)
        if kind == "parenthesized":
            return f"({self.types(data['inputs'])}){self.result(data['output'])}"
        parts = [self.argument(argument) for argument in data["args"]]
        parts += sorted(self.constraint(constraint) for constraint in data["constraints"])
        return angled([part for part in parts if part != "'_"])

    def argument(self, argument: Json) -> str:
        kind, data = variant_of(argument)
        if kind == "type":
            return self.type(data)
        return self.generic(data if kind == "lifetime" else data["expr"])

    def constraint(self, constraint: Json) -> str:
        kind, data = variant_of(constraint["binding"])
        if kind == "equality":
            return f"{constraint['name']} = {self.argument(data)}"
        return f"{constraint['name']}: {self.bounds(data)}"

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(sorted(self.bound(bound) for bound in bounds))

    def bound(self, bound: Json) -> str:
        kind, data = variant_of(bound)
        if kind == "outlives":
            return self.generic(data)
        if kind == "use":
            return f"use<{', '.join(self.generic(variant_of(captured)[1]) for captured in data)}>"
        trait = self.with_generics(data["generic_params"]).path(data["trait"])
        return f"?{trait}" if data["modifier"] == "maybe" else trait

    def result(self, output: Json) -> str:
        return "" if output in (None, {"tuple": []}) else f" -> {self.type(output)}"

    def signature(self, signature: Json) -> str:
        inputs = [("self: " if name == "self" else "") + self.type(value) for name, value in signature["inputs"]]
        text = ", ".join(inputs).replace("self: &Self", "&self").replace("self: &mut Self", "&mut self")
        return f"({text}){self.result(signature['output'])}"

    def parameters(self, generics: Json) -> str:
        """Returns the generic parameters, without those that `impl Trait` stands for."""
        parts = []
        for parameter in generics["params"]:
            kind, data = variant_of(parameter["kind"])
            name = self.generic(parameter["name"])
            if kind == "const":
                default = f" = {data['default']}" if data["default"] else ""
                parts.append(f"const {name}: {self.type(data['type'])}{default}")
            elif not data.get("is_synthetic"):
                parts.append(f"{name} = {self.type(data['default'])}" if data.get("default") else name)
        return angled(parts)

    def where(self, generics: Json) -> str:
        clauses: set[str] = set()
        for parameter in generics["params"]:
            data = variant_of(parameter["kind"])[1]
            if not data.get("is_synthetic"):
                clauses |= self.clauses(self.generic(parameter["name"]), data)
        for predicate in generics["where_predicates"]:
            kind, data = variant_of(predicate)
            if kind == "lifetime_predicate":
                clauses |= self.clauses(self.generic(data["lifetime"]), data)
            else:
                scope = self.with_generics(data["generic_params"])
                clauses |= scope.clauses(scope.type(data["type"]), data)
        return f" where {', '.join(sorted(clauses))}" if clauses else ""

    def clauses(self, subject: str, data: Json) -> set[str]:
        bounds = [self.bound(bound) for bound in data.get("bounds", [])]
        bounds += [self.generic(lifetime) for lifetime in data.get("outlives", [])]
        return {f"{subject}: {bound}" for bound in bounds}

    def function(self, name: str, function: Json) -> str:
        generics = function["generics"]
        scope = self.with_generics(generics["params"])
        qualifiers = "".join(f"{word} " for word in ("async", "unsafe") if function["header"][f"is_{word}"])
        signature = scope.signature(function["sig"])
        return f"{qualifiers}fn {name}{scope.parameters(generics)}{signature}{scope.where(generics)}"
