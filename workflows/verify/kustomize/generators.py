"""kustomize's ConfigMap and Secret generators, and ksops generators."""

import os
import re
from collections.abc import Callable, Iterator

from workflows.verify.kustomize.merge import Absent, NoFit
from workflows.verify.kustomize.transforms import Identity, identities, identity
from workflows.verify.objects import Object
from workflows.yamls.located import Node, written
from workflows.yamls.reading import TooMany

KSOPS = ("ksops", "viaduct.ai")
EXEC = "config.kubernetes.io/function"
KINDS = {"configMapGenerator": "ConfigMap", "secretGenerator": "Secret"}
_VARIABLE = re.compile(r"^[ \t]*([\w.-]+)=([^\r\n]*)", re.MULTILINE)
MOST = 50_000
"""The maximum number of objects in one kustomize build.

The count can grow exponentially: it doubles with each nested overlay that includes its base twice, under two name
prefixes.
"""
HASHED = "-<hash>"
"""A placeholder for the content hash that kustomize appends to a generated object's name."""


def sources(entry: Node) -> Iterator[tuple[Node, str, str]]:
    """Yield (entry, key, file) for each of a generator's `files` and `envs`. The key is empty for an env file."""
    for each in entry.items("files"):
        key, _, file = str(each.value).rpartition("=")
        yield each, key or os.path.basename(file), file
    for each in (*entry.items("envs"), *filter(None, [entry.at("env")])):
        yield each, "", str(each.value)


def generated(kind: str, entry: Node, options: Node | None, read: Callable[[str], str] = lambda file: "") -> Object:
    """Return the ConfigMap or Secret that one kustomize generator entry produces. Raise NoFit if kustomize would fail.

    `read` returns a file's text. Files are read only for ConfigMaps, because Flux takes variables and Helm values from
    them.
    """
    literals = [(each, *str(each.value).partition("=")[::2]) for each in entry.items("literals")]
    keys = [key for _, key, _ in literals] + [key for _, key, _ in sources(entry) if key]
    if again := next((key for key in keys if keys.count(key) > 1), None):
        raise NoFit(f"{kind} {entry.text('name')} has the key {again!r} twice")
    data = {key: Node(value, each.place) for each, key, value in literals}
    for each, key, file in sources(entry):
        text = read(file) if kind == "ConfigMap" else ""
        data |= {name: Node(value, each.place) for name, value in ([(key, text)] if key else _VARIABLE.findall(text))}
    plain = any(each.text("disableNameSuffixHash") == "True" for each in (options, entry.at("options")) if each)
    metadata = {
        "name": Node(entry.text("name") + ("" if plain or entry.text("behavior") == "merge" else HASHED), entry.place)
    }
    if namespace := entry.at("namespace"):
        metadata["namespace"] = namespace
    body = {**written({"apiVersion": "v1", "kind": kind}, entry.place).value, "metadata": Node(metadata, entry.place)}
    made = Object(Node({**body, "data": Node(data, entry.place)}, entry.place))
    return Object(made.root, ((made.namespace, entry.text("name")),))


def taken_in(items: list[Object], made: Object, behavior: str) -> list[Object]:
    """Return the build's objects with a generated ConfigMap or Secret included.

    The generator's `behavior` decides whether it is added, is merged into an existing object or replaces one. Raise
    NoFit if kustomize would fail.
    """
    same = [item for item in items if identities(item) & identities(made)]
    if behavior in ("merge", "replace"):
        if len(same) != 1:
            raise Absent(f"behavior {behavior} needs one {made}, and there are {len(same)}")
        return [_onto(item, made, behavior) if item is same[0] else item for item in items]
    if same:
        raise NoFit(f"{made.kind} {made.names[0][1]} exists already; behavior must be merge or replace")
    return [*items, made]


def _onto(item: Object, made: Object, behavior: str) -> Object:
    data = made.root.value["data"]
    if behavior == "merge":
        data = Node(item.root.entries("data") | data.value, data.place)
    return Object(Node({**item.root.value, "data": data}, item.root.place), item.names)


def encrypted_files(generator: Object) -> Iterator[tuple[Node, str]]:
    """Yield each file entry of a ksops generator with its path, resolved relative to the generator's file."""
    folder = os.path.dirname(generator.path) or "."
    lists = [generator.root, *generator.root.items("secretFrom")]
    for entry in (item for each in lists for key in ("files", "envs", "binaryFiles") for item in each.items(key)):
        yield entry, os.path.normpath(f"{folder}/{str(entry.value).rpartition('=')[2]}")


def appended(there: dict[Identity, Object], more: list[Object]) -> list[tuple[Object, str]]:
    """Add the objects in `more` to the dictionary `there`, and return the duplicates that were already in it.

    Each duplicate comes with a message that gives the file and line of its first definition. Raises TooMany if the
    build has too many objects.
    """
    if len(there) + len(more) > MOST:
        raise TooMany(f"{MOST:,} objects in one build")
    twice = []
    for item in more:
        if first := there.get(key := identity(item)):
            twice.append((item, f"{item} is there already, from {first.path}:{first.root.place.line}"))
        there.setdefault(key, item)
    return twice
