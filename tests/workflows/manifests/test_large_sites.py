"""Large config files: every exported object stays within Kubernetes and Linux limits, and no cluster is omitted."""

import base64
import json
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.flags import read_parameters
from guards.kube.argo.applied import read_installed_parameters
from tests.support.export.fleets import fleet
from tests.support.export.lua import health
from workflows import template
from workflows.exporter.files import export
from workflows.exporter.overlay import render_overlay
from workflows.manifests import settings
from workflows.manifests.admission.health import build_health_checks
from workflows.site import Site, SiteError

ANNOTATIONS, VARIABLE = 256 * 1024, 128 * 1024


def compact(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def by_kind(site: Site) -> dict[str, list[Any]]:
    found: dict[str, list[Any]] = {}
    for text in render_overlay(site).values():
        for each in yaml.load_all(text, yaml.CSafeLoader):
            found.setdefault(each.get("kind", ""), []).append(each)
    return found


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("count", "spread"),
    [
        (501, False),
        (60, True),
        pytest.param(1000, False, marks=pytest.mark.deep),
        pytest.param(1000, True, marks=pytest.mark.deep),
    ],
)
def test_export_of_a_fleet_with_longest_names_omits_no_cluster_and_stays_within_size_limits(
    count: int, spread: bool
) -> None:
    """501 clusters in one namespace need a second Role, and 60 namespaces need a second Sensor."""
    site = Site.model_validate(fleet(count, spread=spread, width=63) | {"maxConcurrentClusters": 3})
    found = by_kind(site)
    everything = [each for objects in found.values() for each in objects if "metadata" in each]
    assert max(map(len, map(compact, everything))) < ANNOTATIONS
    identities = Counter(
        (each["kind"], each["metadata"].get("namespace"), each["metadata"]["name"]) for each in everything
    )
    assert max(identities.values()) == 1
    assert max(len(base64.b64encode(compact(each))) for each in (*found["Sensor"], *found["EventSource"])) < VARIABLE
    steps = [step for each in found["WorkflowTemplate"] for step in each["spec"]["templates"]]
    assert max(map(len, map(compact, steps))) * 2 < VARIABLE  # the inputs are also the script's source

    sources = {(each["metadata"]["name"], event) for each in found["EventSource"] for event in each["spec"]["resource"]}
    heard = [(d["eventSourceName"], d["eventName"]) for each in found["Sensor"] for d in each["spec"]["dependencies"]]
    assert (sorted(heard), len(sources)) == (sorted(sources), count if spread else 2)
    for each in found["Sensor"]:
        conditions = [trigger["template"]["conditions"] for trigger in each["spec"]["triggers"]]
        assert conditions == [dependency["name"] for dependency in each["spec"]["dependencies"]]

    granted = Counter(
        (each["metadata"]["namespace"], name)
        for each in found["Role"]
        for rule in each["rules"]
        for name in rule.get("resourceNames", ())
    )
    alerts = {(each.namespace, f"capi-rollout.attention.{each.name}"): 2 for each in site.clusters}
    of_backstop = {("argo", config_map["metadata"]["name"]): 1 for config_map in settings.config_maps(site)}
    of_backstop["argo", "capi-rollout-orchestrator"] = 1
    of_backstop["argo", "capi-rollout-backstop"] = 2  # it and the runs read its CronWorkflow
    # Two accounts of runs and the backstop each have a rule for the Lease, the RolloutPermit and its status.
    records = {(cluster.namespace, f"capi-rollout-{cluster.name}"): 3 * 3 for cluster in site.clusters}
    assert granted == records | alerts | of_backstop
    rules = [rule for each in found["PrometheusRule"] for rule in each["spec"]["groups"][0]["rules"]]
    assert len({rule["labels"].get("cluster_name") for rule in rules if rule["alert"] == "CapiRolloutHeld"}) == count
    inputs = [row for step in steps for row in step.get("inputs", {}).get("parameters", ())]
    resynced = [name for row in inputs if row["name"] == "namespaces" for name in row["value"].split(",")]
    assert tuple(dict.fromkeys(resynced)) == site.namespaces


@pytest.mark.thorough
def test_a_cluster_gets_its_own_settings_from_its_config_map() -> None:
    site = Site.model_validate(fleet(40, spread=True))
    built, maps = template.build(site), {each["metadata"]["name"]: each for each in settings.config_maps(site)}
    last = site.clusters[-1]
    found = read_parameters(read_installed_parameters(built, last.namespace, last.name, maps.get))
    assert found.enforce is True
    assert found.worker_order == ("web-39", "db")
    assert found.notify_secret == "team-39"
    assert (found.workers_timeout.total_seconds(), found.max_remediations) == (99 * 60, 2)
    assert "team-" not in json.dumps(built)

    lost = read_parameters(read_installed_parameters(built, last.namespace, last.name))
    assert lost.enforce is False
    assert lost.max_remediations == 0


def test_argo_cd_health_script_of_a_large_fleet_reads_the_cluster_name_from_the_checked_object() -> None:
    site = Site.model_validate(fleet(60, spread=True))
    (script,) = (lua for kind, lua in build_health_checks(site).items() if kind.name == "MachineDeployment")
    status = {"conditions": [{"type": "RollingOut", "status": "True"}]}
    name, namespace = site.clusters[-1].name, site.clusters[-1].namespace
    _, message = health(script, {"metadata": {"namespace": namespace}, "spec": {"clusterName": name}, "status": status})
    assert message.endswith(f"submit --scope workers --cluster {name} --cluster-namespace {namespace} --namespace argo")
    assert script.count(name) == 1


@pytest.mark.thorough
def test_argo_cd_health_script_of_the_largest_fleet_still_tells_its_workers_from_others() -> None:
    site = Site.model_validate(fleet(1000, spread=True, width=63))
    checks = build_health_checks(site)
    (script,) = (lua for kind, lua in checks.items() if kind.name == "MachineDeployment")
    last = site.clusters[-1]
    for name, expected in ((last.name, "Healthy"), ("other", "Degraded")):
        pool = {"metadata": {"namespace": last.namespace}, "spec": {"clusterName": name}, "status": {"phase": "Failed"}}
        assert health(script, pool)[0] == expected
    assert len(compact(list(checks.values()))) < ANNOTATIONS


@pytest.mark.thorough
def test_export_rejects_oversized_object_and_names_it(tmp_path: Path) -> None:
    config = fleet(2, spread=False)
    config["clusters"][1]["workerOrder"] = [f"pool-{number:050}" for number in range(700)]
    site = Site.model_validate(config)
    with pytest.raises(SiteError, match=rf"ConfigMap capi-rollout-settings\.n0+\.{site.clusters[1].name} has"):
        export(site, tmp_path)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.deep
def test_export_keeps_existing_objects_when_clusters_are_added_and_deletes_those_of_removed_clusters(
    tmp_path: Path,
) -> None:
    def stored(count: int) -> set[tuple[str, str]]:
        export(Site.model_validate(fleet(count, spread=True)), tmp_path)
        folder = tmp_path / "overlay/management/capi-rollout"
        listed = yaml.safe_load((folder / "kustomization.yaml").read_text())["resources"]
        assert {*listed, "kustomization.yaml"} == {path.name for path in folder.iterdir()}
        found = (each for name in listed for each in yaml.load_all((folder / name).read_text(), yaml.CSafeLoader))
        return {(each["kind"], each["metadata"]["name"]) for each in found}

    small, large = stored(2), stored(60)
    assert small | {("Sensor", "capi-rollout-2")} < large
    assert stored(2) == small
