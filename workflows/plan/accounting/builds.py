"""Find the objects of a changed build that may differ in more than the built-in build shows.

`plan` builds kustomizations with its own implementation of kustomize, which lacks some features and reads no Secret's
files. An object can therefore look the same at both commits and still change in the cluster. Each such object is paired
with a `Blind`, which gives the reason: a failed build, an unsupported feature, an unread input of a generator,
ambiguous YAML, or a Flux variable of unknown value.
"""

import os
from collections.abc import Iterator

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.fields import leaves, plain_at
from workflows.plan.accounting.model import Blind, Paths, Range
from workflows.plan.accounting.readers import Reader, supplied_to
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Level
from workflows.verify.kustomize import generators
from workflows.verify.kustomize.build import Build
from workflows.verify.kustomize.limits import CANNOT_FOLLOW, may_rewrite
from workflows.verify.objects import Object
from workflows.verify.tree import Applied, Tree
from workflows.yamls.ambiguous import ambiguous_change
from workflows.yamls.located import Node, Place

_FOLLOWED = {
    *("apiVersion", "kind", "metadata", "resources", "bases", "components", "namespace", "namePrefix", "nameSuffix"),
    *("labels", "commonLabels", "commonAnnotations", "patches", "patchesStrategicMerge", "patchesJson6902"),
    *("configMapGenerator", "secretGenerator", "generatorOptions", "replicas", "sortOptions", "buildMetadata"),
    *("validators", "generators", "helmCharts", "helmGlobals", "helmChartInflationGenerator"),
}
"""The kustomization keys that leave each built object as kustomize would. The last ones only add objects."""
_COPYING = ("replacements", *CANNOT_FOLLOW)
_IMAGES = {"images", "imageTags"}


def blind_spots(commits: Range, reader: Reader) -> Iterator[tuple[Applied, Blind]]:
    """Yield the objects of either commit that may differ unseen. One object can come more than once."""
    if not (reader.files or reader.is_edited):
        return
    for tree, applier in reader.sides:
        for only_file, blind in _failures(commits, reader, tree, applier):
            for _, owner in reader.sides:  # a failure in one commit hides the difference from the other too
                yield from (((owner, item), blind) for item in owner.objects if only_file in ("", item.path))
        for find in (_rewritten_objects, _generated_objects, _ambiguous_objects):
            for item, blind in find(commits, reader, tree, applier):
                yield (applier, item), blind
    yield from _with_unknown_variables(reader)


def copies_values(tree: Tree, build: Build) -> bool:
    """Return whether a change of one object can change another."""
    return any(any(map(content.at, _COPYING)) for _, content in kustomizations(tree, build))


def kustomizations(tree: Tree, build: Build) -> Iterator[tuple[str, Node]]:
    for folder in sorted(build.folders):
        if content := tree.sources.kustomization(folder):
            yield folder, content


def _failures(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[str, Blind]]:
    """Yield why the build fails in one commit, with the only file that this affects, or "" if it affects all.

    A build that fails applies nothing, so its fix also applies every change since it broke.
    """
    files = reader.files | reader.upstream
    is_loose = applier.label.startswith("folder ")  # its files are not known to be applied together
    for path in sorted(tree.sources.problems.keys() & (reader.files if is_loose else applier.files)):
        only_file = path if is_loose else ""
        yield only_file, Blind(path, tree.sources.problems[path][0].place, "cannot be parsed", files)
    errors = [problem for problem in applier.problems if problem.level is Level.ERROR and problem.rule != "unread"]
    if errors:
        text = "does not build" if tree is commits.after else "did not build before, so earlier changes may be pending"
        yield "", Blind(applier.label, errors[0].place, text, files)


def _rewritten_objects(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[Object, Blind]]:
    """Yield the objects that kustomize may rewrite with a feature that the built-in build lacks."""
    for build in applier.builds:
        if build.by_kustomize:  # the real one follows every feature
            continue
        if copies_values(tree, build):
            text = "its replacements, vars or transformers are not evaluated"
            blind = Blind(applier.label, reader.at, text, reader.files | reader.upstream)
            yield from ((item, blind) for item in build.objects if may_rewrite(tree.sources, build, item))
        keys = _unfollowed_keys(tree, build)
        if not keys:
            continue
        # These keys only tell kustomize what to do with the settings, so a manifest or a patch does not bring them in.
        settings = commits.among(_files_under_keys(tree, build, keys))
        settings |= {path for path in reader.files if os.path.basename(path) in FILE_NAMES}
        if settings or reader.is_edited:
            text = f"`{min(keys)}` in its kustomization is not evaluated"
            blind = Blind(applier.label, reader.at, text, settings | reader.upstream)
            for item in build.objects:
                if keys - _IMAGES or _has_containers(item):  # `images` rewrites only containers
                    yield item, blind


def _unfollowed_keys(tree: Tree, build: Build) -> set[str]:
    keys = set()
    for _, content in kustomizations(tree, build):
        keys |= content.entries().keys() - _FOLLOWED - set(_COPYING)
        if any(entry.at("fields") for entry in content.items("labels")):  # it can write to any field
            keys.add("labels")
    return keys


def _files_under_keys(tree: Tree, build: Build, keys: set[str]) -> Iterator[str]:
    """Yield every value of these keys as a path, because any of them may name a file."""
    for folder, content in kustomizations(tree, build):
        for key in keys:
            for _, value in leaves(content.at(key) or Node("", content.place)):
                yield os.path.normpath(f"{folder}/{value}")


def _has_containers(item: Object) -> bool:
    return any("containers" in path or "initContainers" in path for path, _ in leaves(item.root))


def _generated_objects(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[Object, Blind]]:
    """Yield the generated ConfigMaps and Secrets that have a changed input which the build did not read."""
    if reader.files == reader.resources:  # only manifests have changed
        return
    for build in applier.builds:
        if build.by_kustomize:
            continue
        for folder, kind, entry in _generator_entries(tree, build):
            files = _unread_inputs(commits, tree, folder, kind, entry)
            if not files:
                continue
            name = entry.text("name")
            blind = Blind(applier.label, entry.place, f"the files of the generated {kind} {name} are not read", files)
            for item in build.objects:
                if item.kind == kind and name in item.name:  # it may have got a prefix or a suffix
                    yield item, blind


def _generator_entries(tree: Tree, build: Build) -> Iterator[tuple[str, str, Node]]:
    for folder, content in kustomizations(tree, build):
        for key, kind in generators.KINDS.items():
            for entry in content.items(key):
                yield folder, kind, entry


def _unread_inputs(commits: Range, tree: Tree, folder: str, kind: str, entry: Node) -> Paths:
    """Return the changed files of a generator entry that the build did not read.

    The built-in build reads no file of a Secret, and none that is not text.
    """
    paths = [os.path.normpath(f"{folder}/{file}") for _, _, file in generators.sources(entry)]
    if kind != "Secret":
        return commits.among(path for path in paths if not tree.sources.text(path))
    if paths and _names_other_files(commits, folder, entry):
        paths.append(entry.place.path)
    return commits.among(paths)


def _names_other_files(commits: Range, folder: str, entry: Node) -> bool:
    for tree in commits.trees:
        content = tree.sources.kustomization(folder)
        if content is None or entry.plain() not in [other.plain() for other in content.items("secretGenerator")]:
            return True
    return False


def _ambiguous_objects(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[Object, Blind]]:
    """Yield the objects that depend on changed YAML which parsers read in different ways."""
    for path in sorted(reader.files):
        ambiguity = ambiguous_change(commits.after.sources.text(path) or "", commits.before.sources.text(path) or "")
        if not ambiguity:
            continue
        text = f"parsers of YAML differ on {ambiguity.what}"
        blind = Blind(path, Place(path, ambiguity.line), text, frozenset([path]))
        for item in applier.objects:
            if path not in reader.resources or path in commits.among([item.path]):  # a patch reaches any object
                yield item, blind


def _with_unknown_variables(reader: Reader) -> Iterator[tuple[Applied, Blind]]:
    """Yield the objects in which Flux's variable substitution may now give another result.

    A source of variables that is not read, such as a Secret, may set any variable. Even if the Secret stays the same,
    an object changes when it starts to use another of those variables.
    """
    after, before = reader.after, reader.before
    if not (after and after.by and before and before.by):
        return
    is_known = _knows_all_values(after) and _knows_all_values(before)
    is_rewired = _post_build(after.by) != _post_build(before.by)
    if is_known and not is_rewired:
        return
    earlier = {before.key(item): uses for item, uses in variable_uses(before)}
    for item, uses in variable_uses(after):
        if is_known:  # only values are substituted here, but Flux substitutes keys too
            is_unseen = any("${" in str(path) for path, _ in leaves(item.root))
        else:
            is_unseen = uses != earlier.get(after.key(item), uses) or (bool(uses) and is_rewired)
        if is_unseen:
            text = "its variables, or their use, have changed, and not all their values are known"
            yield (after, item), Blind(after.label, reader.at, text, reader.shared | (reader.files & {item.path}))


def _knows_all_values(applier: Applier) -> bool:
    return all(source and source.kind == "ConfigMap" for _, source in supplied_to(applier))


def _post_build(kustomization: Object) -> str:
    return repr(plain_at(kustomization.root, "spec", "postBuild"))


def variable_uses(applier: Applier) -> Iterator[tuple[Object, list[str]]]:
    """Yield each object of a Flux Kustomization with its fields that have a variable, before the substitution."""
    for build in applier.builds:
        for item, unfilled in zip(build.objects, build.unfilled, strict=False):
            fields = map(repr, leaves(unfilled.root))
            yield item, sorted(field for field in fields if "${" in field)
