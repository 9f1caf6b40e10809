"""Reimplement kustomize's `configMapGenerator` and `secretGenerator`, and add objects to a build without duplicates.

The generator plugin ksops is not run. Only the encrypted files that it would read are listed.
"""

import os
import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from guards.shared.located import YamlNode
from guards.shared.yaml_reading import YamlLimitExceeded
from workflows.gitops.kustomize.merge import KustomizeError, MissingTarget
from workflows.gitops.kustomize.transforms import Identity, all_identities, object_identity
from workflows.gitops.objects import Object

KSOPS_KIND = ("ksops", "viaduct.ai")  # the kind and API group of a generator of ksops, the plugin that decrypts Secrets
FUNCTION_ANNOTATION = "config.kubernetes.io/function"
GENERATED_KINDS = {"configMapGenerator": "ConfigMap", "secretGenerator": "Secret"}
_ENV_LINE = re.compile(r"^[ \t]*([\w.-]+)=([^\r\n]*)", re.MULTILINE)
MAX_OBJECTS = 50_000
"""The limit for one build. The count doubles with each nested overlay that includes its base under two prefixes."""
HASH_SUFFIX = "-<hash>"  # a placeholder for the content hash that kustomize appends to a generated object's name


class SourceFile(NamedTuple):
    """A file from which a generator takes data."""

    node: YamlNode
    data_key: str  # gets the file's text; empty for an env file, in which each line has its own key
    path: str


def list_source_files(entry: YamlNode) -> Iterator[SourceFile]:
    """Yield each of a generator's `files`, which are written as `KEY=PATH` or `PATH`, and its `envs`."""
    for node in entry.items("files"):
        key, _, path = str(node.value).rpartition("=")
        yield SourceFile(node, data_key=key or os.path.basename(path), path=path)
    for node in entry.items("envs"):
        yield SourceFile(node, data_key="", path=str(node.value))
    if env := entry.at("env"):  # the older form of `envs`
        yield SourceFile(env, data_key="", path=str(env.value))


def generate_object(
    kind: str, entry: YamlNode, options: YamlNode | None, read: Callable[[str], str] = lambda file: ""
) -> Object:
    """Return the ConfigMap or Secret that one kustomize generator entry produces. Raises KustomizeError.

    `read` returns a file's text. Files are read only for ConfigMaps, because Flux takes variables and Helm values from
    them.
    """
    _require_unique_keys(kind, entry)

    name = entry.text("name")
    suffix = HASH_SUFFIX if _gets_hash(entry, options) else ""
    metadata = {"name": YamlNode(name + suffix, entry.place)}
    if namespace := entry.at("namespace"):
        metadata["namespace"] = namespace

    fields = {"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": _generate_data(kind, entry, read)}
    root = YamlNode({key: YamlNode(value, entry.place) for key, value in fields.items()}, entry.place)
    # Patches and later generators refer to it by the name without the hash.
    return Object(root, former_names=((entry.text("namespace"), name),))


def _require_unique_keys(kind: str, entry: YamlNode) -> None:
    keys = [str(literal.value).partition("=")[0] for literal in entry.items("literals")]
    keys += [file.data_key for file in list_source_files(entry) if file.data_key]
    duplicates = (key for key in keys if keys.count(key) > 1)
    if duplicate := next(duplicates, None):
        raise KustomizeError(f"{kind} {entry.text('name')} has the key {duplicate!r} twice")


def _gets_hash(entry: YamlNode, common_options: YamlNode | None) -> bool:
    for options in (common_options, entry.at("options")):
        if options and options.text("disableNameSuffixHash") == "True":
            return False
    return entry.text("behavior") != "merge"  # a merge keeps the name of the existing object


def _generate_data(kind: str, entry: YamlNode, read: Callable[[str], str]) -> dict[str, YamlNode]:
    data = {}
    for literal in entry.items("literals"):
        key, _, value = str(literal.value).partition("=")
        data[key] = YamlNode(value, literal.place)

    for source in list_source_files(entry):
        text = read(source.path) if kind == "ConfigMap" else ""
        if source.data_key:
            data[source.data_key] = YamlNode(text, source.node.place)
        else:  # an env file
            for name, value in _ENV_LINE.findall(text):
                data[name] = YamlNode(value, source.node.place)
    return data


def add_generated_object(items: list[Object], new: Object, behavior: str) -> list[Object]:
    """Return the build's objects with a generated ConfigMap or Secret included.

    The generator's `behavior` decides whether it is added, is merged into an existing object or replaces one. Raise
    KustomizeError if kustomize would fail.
    """
    existing = [item for item in items if all_identities(item) & all_identities(new)]
    if behavior in ("merge", "replace"):
        if len(existing) != 1:
            raise MissingTarget(f"behavior {behavior} needs one {new}, and there are {len(existing)}")
        target = existing[0]
        updated = _with_generated_data(target, new, behavior)
        return [updated if item is target else item for item in items]
    if existing:
        _, name_without_hash = new.former_names[0]
        raise KustomizeError(f"{new.kind} {name_without_hash} exists already; behavior must be merge or replace")
    return [*items, new]


def _with_generated_data(item: Object, new: Object, behavior: str) -> Object:
    data = new.root.value["data"]
    if behavior == "merge":
        data = YamlNode(item.root.entries("data") | data.value, data.place)
    fields = {**item.root.value, "data": data}
    return Object(YamlNode(fields, item.root.place), item.former_names)


def encrypted_files(generator: Object) -> Iterator[tuple[YamlNode, str]]:
    """Yield each file entry of a ksops generator with its path, resolved relative to the generator's file."""
    folder = os.path.dirname(generator.file_path) or "."
    for section in (generator.root, *generator.root.items("secretFrom")):
        for entry in (*section.items("files"), *section.items("envs"), *section.items("binaryFiles")):
            _, _, file = str(entry.value).rpartition("=")
            yield entry, os.path.normpath(f"{folder}/{file}")


def add_unique_objects(by_identity: dict[Identity, Object], items: list[Object]) -> list[tuple[Object, str]]:
    """Add the objects in `items` to the dictionary `by_identity`, and return the duplicates that were already in it.

    Each duplicate comes with a message that gives the file and line of its first definition. Raises YamlLimitExceeded
    if the build has too many objects.
    """
    if len(by_identity) + len(items) > MAX_OBJECTS:
        raise YamlLimitExceeded(f"{MAX_OBJECTS:,} objects in one build")

    duplicates = []
    for item in items:
        key = object_identity(item)
        if first := by_identity.get(key):
            duplicates.append((item, f"{item} is there already, from {first.file_path}:{first.root.place.line}"))
        by_identity.setdefault(key, item)
    return duplicates
