"""Find the objects of a changed build that may differ in more than the built-in build shows."""

import os
from collections.abc import Iterator

from workflows.manifests.kustomize import FILE_NAMES
from workflows.plan.accounting.fields import leaves
from workflows.plan.accounting.model import Blind, Range
from workflows.plan.accounting.readers import Reader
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
    objects = [(applier, item) for _, applier in reader.sides for item in applier.objects]
    for tree, applier in reader.sides:
        for path, blind in _failures(commits, reader, tree, applier):
            yield from ((each, blind) for each in objects if path in ("", each[1].path))
        for find in (_rewritten, _generated, _ambiguous):
            yield from (((applier, item), blind) for item, blind in find(commits, reader, tree, applier))
    yield from _with_unknown_variables(reader)


def copies_values(tree: Tree, build: Build) -> bool:
    """Return whether a change of one object can change another."""
    return any(content.at(key) for _, content in kustomizations(tree, build) for key in _COPYING)


def kustomizations(tree: Tree, build: Build) -> list[tuple[str, Node]]:
    return [(folder, content) for folder in sorted(build.folders) if (content := tree.sources.kustomization(folder))]


def _failures(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[str, Blind]]:
    """Yield why the build fails in one commit, with the only file that this affects, or "" if it affects all.

    A build that fails applies nothing, so its fix also applies every change since it broke.
    """
    files = reader.files | reader.upstream
    is_loose = applier.label.startswith("folder ")  # its files are not known to be applied together
    for path in sorted(tree.sources.problems.keys() & (reader.files if is_loose else applier.files)):
        yield path if is_loose else "", Blind(path, tree.sources.problems[path][0].place, "cannot be parsed", files)
    for error in [each for each in applier.problems if each.level is Level.ERROR and each.rule != "unread"][:1]:
        text = "does not build" if tree is commits.after else "did not build before, so earlier changes may be pending"
        yield "", Blind(applier.label, error.place, text, files)


def _rewritten(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[Object, Blind]]:
    for build in (each for each in applier.builds if not each.by_kustomize):
        if copies_values(tree, build):
            text = "its replacements, vars or transformers are not evaluated"
            blind = Blind(applier.label, reader.at, text, reader.files | reader.upstream)
            yield from ((item, blind) for item in build.objects if may_rewrite(tree.sources, build, item))
        contents = kustomizations(tree, build)
        keys = {key for _, content in contents for key in content.entries()} - _FOLLOWED - {*_COPYING}
        keys |= {"labels" for _, content in contents if any(each.at("fields") for each in content.items("labels"))}
        # These keys only tell kustomize what to do with the settings, so a manifest or a patch does not bring them in.
        named = (
            f"{at}/{value}"
            for at, each in contents
            for key in keys
            for _, value in leaves(each.at(key) or Node("", each.place))
        )
        settings = commits.among(map(os.path.normpath, named)) if keys else frozenset()
        settings |= {path for path in reader.files if os.path.basename(path) in FILE_NAMES}
        if keys and (settings or reader.is_edited):
            text = f"`{min(keys)}` in its kustomization is not evaluated"
            blind = Blind(applier.label, reader.at, text, settings | reader.upstream)
            yield from ((item, blind) for item in build.objects if keys - _IMAGES or _has_containers(item))


def _has_containers(item: Object) -> bool:
    return any(key in path for path, _ in leaves(item.root) for key in ("containers", "initContainers"))


def _generated(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[Object, Blind]]:
    """The built-in build reads no file of a Secret, and none that is not text."""
    if reader.files == reader.resources:
        return
    for build in (each for each in applier.builds if not each.by_kustomize):
        for folder, content in kustomizations(tree, build):
            for kind, entry in ((kind, each) for key, kind in generators.KINDS.items() for each in content.items(key)):
                named = [os.path.normpath(f"{folder}/{file}") for _, _, file in generators.sources(entry)]
                files = commits.among(path for path in named if kind == "Secret" or not tree.sources.text(path))
                if kind == "Secret" and named:  # the entry may name other files than before
                    files |= commits.among([entry.place.path]) if _names_other_files(commits, folder, entry) else set()
                if files:
                    text = f"the files of the generated {kind} {entry.text('name')} are not read"
                    made = (each for each in build.objects if each.kind == kind and entry.text("name") in each.name)
                    yield from ((each, Blind(applier.label, entry.place, text, files)) for each in made)


def _names_other_files(commits: Range, folder: str, entry: Node) -> bool:
    contents = (tree.sources.kustomization(folder) for tree in (commits.after, commits.before))
    return not all(
        each and entry.plain() in [one.plain() for one in each.items("secretGenerator")] for each in contents
    )


def _ambiguous(commits: Range, reader: Reader, tree: Tree, applier: Applier) -> Iterator[tuple[Object, Blind]]:
    for path in sorted(reader.files):
        texts = (each.sources.text(path) or "" for each in (commits.after, commits.before))
        if found := ambiguous_change(*texts):
            blind = Blind(path, Place(path, found.line), f"parsers of YAML differ on {found.what}", frozenset([path]))
            is_shared = path not in reader.resources
            yield from ((item, blind) for item in applier.objects if is_shared or path in commits.among([item.path]))


def _with_unknown_variables(reader: Reader) -> Iterator[tuple[Applied, Blind]]:
    """A source that is not read may set any variable. Its values are constant, but which of them are used is not."""
    now, was = reader.now, reader.was
    if not (now and now.by and was and was.by):
        return
    supplied = [found for each in (now, was) for build in each.builds for _, found in build.supplied]
    is_known = all(found and found.kind == "ConfigMap" for found in supplied)
    settings = [by.root.at("spec", "postBuild") for by in (now.by, was.by)]
    is_rewired = len({repr(each and each.plain()) for each in settings}) > 1
    if is_known and not is_rewired:
        return
    earlier = {was.key(item): uses for item, uses in variable_uses(was)}
    for item, uses in variable_uses(now):
        if is_known:  # only values are substituted here, but Flux substitutes keys too
            is_unseen = any("${" in str(path) for path, _ in leaves(item.root))
        else:
            is_unseen = uses != earlier.get(now.key(item), uses) or (bool(uses) and is_rewired)
        if is_unseen:
            text = "its variables, or their use, have changed, and not all their values are known"
            yield (now, item), Blind(now.label, reader.at, text, reader.shared | (reader.files & {item.path}))


def variable_uses(applier: Applier) -> Iterator[tuple[Object, list[str]]]:
    """Yield each object of a Flux Kustomization with its fields that have a variable, before the substitution."""
    for build in applier.builds:
        for item, unfilled in zip(build.objects, build.unfilled, strict=False):
            yield item, sorted(text for leaf in leaves(unfilled.root) if "${" in (text := repr(leaf)))
