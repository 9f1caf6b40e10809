"""Account for a change of `rollout.yaml` and of the files that it names, which counts only once it is exported.

The config file is read as plain YAML, because loading it would execute its hook files.
"""

import os
from collections.abc import Iterator
from typing import Any

from workflows.plan.accounting.fields import is_same, leaves
from workflows.plan.accounting.model import Account, Doubt, Range, Status
from workflows.verify.findings import Finding, warning
from workflows.verify.generated import CONFIG_FILE, export_of, is_generated
from workflows.verify.objects import Object
from workflows.verify.rules.references import CONFIG, references_of
from workflows.verify.tree import Tree
from workflows.yamls.located import Node, Place

Values = dict[tuple[str, str, str], Any]
"""The settings that shape machines, by namespace, pool and the part of the pool's manifest that shows them."""


def config_files(commits: Range) -> Iterator[Account | Doubt | Finding]:
    trees = commits.after, commits.before
    for path in sorted({each.place.path for tree in trees for each in tree.documents if _is_config(each)}):
        now, was = (next(iter(tree.sources.documents(path) or ()), Node({}, Place(path, 1))) for tree in trees)
        files = commits.among([path, *_named(now), *_named(was)])
        if not files or any(path in tree.sources.problems for tree in trees):
            continue
        yield from (Account(each, Status.UNDERSTOOD, "an input of `export`") for each in files)
        wanted, earlier = _wanted(commits.after, now), _wanted(commits.before, was)
        exported, had = _exported(commits.after), _exported(commits.before)
        stale = [
            key for key in wanted | earlier if wanted.get(key) != earlier.get(key) and exported.get(key) == had.get(key)
        ]
        text = "has changed, but the exported manifests have not"
        if stale:
            text = f"the {stale[0][2]} of {stale[0][1]} {text}; exporting it may replace or delete machines"
        finding = warning("unread", path, now.place, text, next=export_of(path))
        if stale:
            yield Doubt(path, now.place, text, files, is_firm=True, finding=finding)
        elif not is_same(now, was) and not any(is_generated(commits.after.sources, each) for each in commits.changed):
            yield finding


def _is_config(document: Node) -> bool:
    """Under another name than the default, the values of a chart could look like one, so more must fit."""
    is_named = os.path.basename(document.place.path) == CONFIG_FILE
    clusters = [each for each in document.items("clusters") if is_named or each.at("infrastructure", "machines")]
    return bool(clusters and not document.at("kind"))


def _named(config: Node) -> Iterator[str]:
    """Yield the files of its patches and of its Python hooks."""
    for path, value in leaves(config):
        if isinstance(value, str) and (path[-1] == "file" or value.partition(":")[0].endswith(".py")):
            yield _beside(config, value if path[-1] == "file" else value.partition(":")[0])


def _beside(config: Node, name: str) -> str:
    return os.path.normpath(os.path.join(os.path.dirname(config.place.path), name))


def _wanted(tree: Tree, config: Node) -> Values:
    def patch(entry: Node) -> Any:
        text = tree.sources.text(_beside(config, entry.text("file"))) if entry.at("file") else None
        return repr(entry.plain()) if text is None else (text, entry.text("keepBom"))

    found: Values = {}
    defaults = config.entries("defaults")
    for cluster in (each for each in config.items("clusters") if each.at("overlay")):
        for pool in filter(None, (cluster.at("controlPlane"), *cluster.items("workers"))):
            own = {key: node.plain() for key, node in (defaults | pool.entries()).items()}
            patches = [
                patch(each) for part in (config.at("defaults"), pool) if part for each in part.items("strategicPatches")
            ]
            parts = {
                "cluster": cluster.text("name"),
                "version": own.get("version"),
                "size": own.get("replicas"),
                "machine template": (own.get("machineTemplate"), cluster.text("infrastructure", "templates")),
                "Talos configuration": (own.get("talosVersion"), own.get("imageFactory"), patches),
            }
            found |= {
                (cluster.text("namespace") or "default", pool.text("name"), name): each for name, each in parts.items()
            }
    return found


def _exported(tree: Tree) -> Values:
    pools = (item for item in tree.written if item.is_pool and is_generated(tree.sources, item.path))
    return {(item.namespace, item.name, name): value for item in pools for name, value in _parts(item).items()}


def _parts(pool: Object) -> dict[str, Any]:
    references = list(references_of(pool))
    config = pool.root.at(*(pool.adapter.config_path if pool.adapter else CONFIG))
    return {
        "cluster": [each.name for each in references if each.kind == "Cluster"],
        "version": pool.root.text("spec", "version") or pool.root.text("spec", "template", "spec", "version"),
        "size": pool.root.text("spec", "replicas"),
        "machine template": [str(each) for each in references if each.kind.endswith("MachineTemplate")],
        "Talos configuration": config and config.plain(),
    }
