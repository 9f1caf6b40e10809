"""The shortest config file is the safest: `install` adds only facts to it, and each safeguard is on by default."""

from pathlib import Path

import pytest
import yaml

from workflows.exporter.overlay import render_overlay
from workflows.safeguards import describe_disabled_safeguards
from workflows.site import Site, load, schema

SHORTEST = {"image": {"name": "registry.test/lab/guards", "tag": "1"}, "clusters": [{"name": "homelab"}]}
FACTS = (
    "argo.namespace", "argo.instanceID", "image", "podTemplate.imagePullSecrets", "bundle", "syncPeriod", "events",
    "preconditions.talosctl.tag", "clusters.name", "clusters.namespace", "clusters.controlPlaneProvider",
    "clusters.infrastructure",
)  # fmt: skip
"""The keys that describe the site, or that a flag chooses. Any other key that `install` sets belongs in a default."""
NO_SAFEGUARDS = {"argo.artifacts", "bundle", "monitoring", "hosts.rebootFreed", "remediation.enabled"}
"""The switches that are off by default. Each adds files or artifacts, or lets a run act on a machine."""


def schema_keys(node, definitions, path=()):
    """Yield the path of each key of a JSON schema, with its schema. Lists add nothing to a path."""
    if "$ref" in node:
        yield from schema_keys(definitions[node["$ref"].rpartition("/")[2]], definitions, path)
    for variant in (*node.get("anyOf", ()), *node.get("oneOf", ()), *node.get("allOf", ()), node.get("items")):
        if isinstance(variant, dict):
            yield from schema_keys(variant, definitions, path)
    for key, below in node.get("properties", {}).items():
        yield (*path, key), below
        yield from schema_keys(below, definitions, (*path, key))


@pytest.fixture(scope="module")
def keys():
    document = yaml.safe_load(schema())
    return dict(schema_keys(document, document["$defs"]))


def values_at(value, path):
    """Return the values of a key in a config, one for each entry of the lists on the way."""
    if not path:
        return [value]
    if isinstance(value, list | tuple):
        return [found for entry in value for found in values_at(entry, path)]
    return values_at(value[path[0]], path[1:]) if isinstance(value, dict) and path[0] in value else []


def is_fact_or_its_section(path):
    key = ".".join(path)
    return any(f"{key}.".startswith(f"{fact}.") or fact.startswith(f"{key}.") for fact in FACTS)


@pytest.mark.thorough
@pytest.mark.parametrize("cluster", ["talos", "talos-community", "kubeadm"], indirect=True)
def test_file_of_install_differs_from_the_shortest_only_in_facts(install, cluster, keys):
    assert install("--no-apply", "--no-sync-period", "--yes").exit_code == 0
    written = yaml.safe_load(Path("rollout.yaml").read_text())
    installed = load("rollout.yaml").model_dump(by_alias=True)
    shortest = Site.model_validate(SHORTEST).model_dump(by_alias=True)

    assert ("preconditions", "nodeTest") in keys
    others = [path for path in keys if not is_fact_or_its_section(path)]
    assert [path for path in others if values_at(written, path)] == []
    assert [path for path in others if values_at(installed, path) != values_at(shortest, path)] == []


@pytest.mark.thorough
def test_shortest_file_exports_the_gate_and_the_backstop_of_an_installed_one(install):
    assert install("--no-apply", "--yes").exit_code == 0
    installed, shortest = render_overlay(load("rollout.yaml")), render_overlay(Site.model_validate(SHORTEST))
    assert installed.keys() == shortest.keys()
    gate_files = [path for path in installed if path.name.startswith("gate-")]
    assert len(gate_files) == 3
    assert [path for path in gate_files if installed[path] != shortest[path]] == []


@pytest.mark.thorough
def test_without_argo_events_install_lets_the_backstop_start_the_runs(install, cluster):
    cluster.remove("EventBus", "default")
    assert install("--no-apply", "--yes").exit_code == 0
    site = load("rollout.yaml")
    assert (site.events.enabled, site.backstop_mode) == (False, "continue")


@pytest.mark.thorough
def test_every_switch_is_on_by_default_unless_it_is_no_safeguard(keys):
    shortest = Site.model_validate(SHORTEST).model_dump(by_alias=True)
    off = {".".join(path) for path in keys if any(value is False for value in values_at(shortest, path))}
    assert off - {"clusters.exempt.controlPlane"} == NO_SAFEGUARDS


def test_shortest_file_has_every_safeguard():
    site = Site.model_validate(SHORTEST)
    (cluster,) = site.enforced
    assert (site.protects(cluster), site.try_hooks, site.backstop_mode) == (True, True, "continue")
    assert [key for key, value in site.preconditions_of(cluster) if not value] == ["waive"]
    assert list(describe_disabled_safeguards(site)) == []
