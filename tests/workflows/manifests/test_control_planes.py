"""The effect of `controlPlaneProvider` on the exported manifests."""

import json
from typing import Any

import pytest
from pydantic import ValidationError

from guards.flags import read_parameters
from tests.support.export.lua import health
from tests.workflows.manifests.reading import names
from tests.workflows.manifests.test_filter import control_plane, passes
from workflows.manifests import backstop, rbac
from workflows.manifests.admission import objects
from workflows.manifests.admission.health import build_health_checks
from workflows.manifests.settings import format_site_values
from workflows.sensor import trigger
from workflows.site import Cluster, Site

METAL3 = {"version": "v1beta1", "machines": "Metal3Machine", "templates": "Metal3MachineTemplate"}
KUBEADM = {"controlPlaneProvider": "kubeadm"}
TALOS = {"controlPlaneProvider": "talos"}
WORKER_TEMPLATES = {"capi-rollout-preconditions": {"kubeadmconfigtemplates"}}
OWNER = [{"kind": "ClusterClass", "name": "x"}, {"kind": "Cluster", "name": "a"}]


def site(*clusters: dict[str, Any], **keys: Any) -> Site:
    """Return a config with clusters named a, b and so on, each with the given keys."""
    listed = [{"name": "abc"[i], "infrastructure": METAL3} | each for i, each in enumerate(clusters or [{}])]
    return Site.model_validate({"image": {"tag": "1"}, "clusters": listed} | keys)


def provider_grants(site: Site) -> dict[str, set[str]]:
    groups = ("controlplane.cluster.x-k8s.io", "bootstrap.cluster.x-k8s.io")
    found = {
        name: {resource for rule in rules if rule.group in groups for resource in rule.resources}
        for name, _, rules, _ in rbac.list_bound_roles(site)
    }
    return {name: resources for name, resources in found.items() if resources}


def policy(site: Site) -> dict[str, Any]:
    return dict(objects.build_gate_files(site)[objects.POLICY_FILE][0]["spec"])


def test_kubeadm_config_grants_no_rbac_on_talos_resources() -> None:
    roles = ("capi-rollout-runner", "capi-rollout-drill", "capi-rollout-event-source", "capi-rollout-backstop")
    expected = {role: {"kubeadmcontrolplanes"} for role in roles} | WORKER_TEMPLATES
    assert provider_grants(site(**KUBEADM)) == expected


def test_unsupported_control_plane_provider_gets_no_rbac_rules_and_no_argo_events_trigger() -> None:
    other = site(controlPlaneProvider="other")
    assert (provider_grants(other), trigger(other)) == (WORKER_TEMPLATES, [])
    assert "capi-rollout-sensor" not in {name for name, *_ in rbac.list_bound_roles(other)}


def test_argo_events_watches_each_control_plane_kind_once_and_has_a_trigger_for_each() -> None:
    sensor, source = (each["spec"] for each in trigger(site({}, KUBEADM, KUBEADM)))
    watched = {name: (each["resource"], each["version"]) for name, each in source["resource"].items()}
    assert watched == {
        "tcp-upsert": ("taloscontrolplanes", "v1alpha3"),
        "kcp-upsert": ("kubeadmcontrolplanes", "v1beta2"),
    }
    assert [each["template"]["conditions"] for each in sensor["triggers"]] == list(watched)


def test_kubeadm_trigger_identifies_cluster_by_owner_reference() -> None:
    spec = trigger(site(**KUBEADM))[0]["spec"]
    script = spec["dependencies"][0]["filters"]["script"]
    orphan, owned = control_plane(labels=None), control_plane(labels=None, ownerReferences=OWNER)
    changed = control_plane(8, labels=None, ownerReferences=OWNER)
    events = [(orphan, None), (owned, None), (owned, orphan), (owned, owned), (changed, owned)]
    assert [passes(script, *each) for each in events] == [False, True, True, False, True]

    k8s = spec["triggers"][0]["template"]["k8s"]
    sources = {fill["dest"]: fill["src"] for fill in k8s["parameters"]}
    assert "metadata.labels " not in json.dumps(list(sources.values()))
    place = names(k8s["source"]["resource"]["spec"]["arguments"]["parameters"]).index("clusterName")
    assert sources[f"spec.arguments.parameters.{place}.value"]["dataTemplate"] == (
        '{{ range .Input.body.metadata.ownerReferences }}{{ if eq .kind "Cluster" }}{{ .name }}{{ end }}{{ end }}'
    )


def test_label_that_disables_the_gate_is_in_the_policy_so_that_it_works_without_the_permit_crd() -> None:
    """The API server loads a policy's parameters before it looks at the selectors of the binding."""
    selector = policy(site())["matchConstraints"]["namespaceSelector"]
    assert selector["matchExpressions"] == [{"key": "capi-rollout/gate", "operator": "NotIn", "values": ["disabled"]}]


def test_periodic_resync_is_told_the_control_plane_kinds_only_if_some_cluster_does_not_use_talos() -> None:
    def told(site: Site) -> str | None:
        step, _ = backstop.workflow_template(site)["spec"]["templates"]
        return {each["name"]: each["value"] for each in step["inputs"]["parameters"]}.get("controlPlanes")

    assert told(site(TALOS)) is None
    assert told(site()) == "default/TalosControlPlane,default/KubeadmControlPlane"
    assert told(site(TALOS, KUBEADM | {"namespace": "lab"})) == "default/TalosControlPlane,lab/KubeadmControlPlane"


@pytest.mark.parametrize("provider", ["talos", "talos-community", "kubeadm", "other"])
def test_admission_policy_does_not_depend_on_the_named_provider(provider: str) -> None:
    assert policy(site(controlPlaneProvider=provider)) == policy(site())


@pytest.mark.parametrize("key", ["controlPlaneServiceAccount", "control_plane_service_account"])
def test_file_that_names_the_account_of_a_provider_still_opens(key: str) -> None:
    assert site(KUBEADM | {key: "own/kcp"}, KUBEADM, **{key: "shared/kcp"}) == site(KUBEADM, KUBEADM)
    assert Cluster(name="a", **{key: "own/kcp"}) == Cluster(name="a")


def test_without_a_provider_the_roles_and_health_checks_cover_every_supported_one() -> None:
    unnamed = site()
    for role in ("capi-rollout-runner", "capi-rollout-drill", "capi-rollout-backstop"):
        assert {"taloscontrolplanes", "kubeadmcontrolplanes"} <= provider_grants(unnamed)[role], role
    assert {"TalosControlPlane", "KubeadmControlPlane"} <= {kind.name for kind in build_health_checks(unnamed)}


def test_without_a_provider_the_trigger_watches_no_further_crd() -> None:
    assert trigger(site()) == trigger(site(TALOS))


def test_remediation_is_enabled_for_a_talos_cluster_but_not_for_a_kubeadm_cluster() -> None:
    values = format_site_values(site({}, KUBEADM, remediation={"enabled": True}))
    runs = [read_parameters({"clusterName": name, "maxRemediations": "", "siteValues": values}) for name in "ab"]
    assert [(run.control_plane_provider, run.max_remediations) for run in runs] == [("any", 2), ("kubeadm", 0)]


POOL = {"name": "p", "replicas": 3, "version": "v1.36.1", "talosVersion": "v1.12", "machineTemplate": "m"}


@pytest.mark.parametrize(
    ("cluster", "keys", "named"),
    [
        (KUBEADM | {"overlay": "a", "controlPlane": POOL, "workers": [POOL]}, {}, "overlay"),
        (KUBEADM | {"parameters": {"maxRemediations": 1}}, {}, "maxRemediations"),
        (KUBEADM, {"remediation": {"enabled": True}}, "remediation.enabled"),
        ({"controlPlaneProvider": "rke2"}, {}, "controlPlaneProvider"),
        ({}, {"backstop": "lost-events"}, "expected false, true, continue or all"),
        ({}, {"backstop": "true"}, "remove the quotes"),
        ({}, {"backstop": 1}, "expected false, true, continue or all"),
        ({}, {"backstopPing": "ping", "backstop": False}, "backstop is false"),
        ({}, {"backstop": True, "backstopPing": "https://example.org/a"}, "the name of a Secret"),
    ],
)
def test_invalid_or_provider_incompatible_config_keys_are_rejected(
    cluster: dict[str, Any], keys: dict[str, Any], named: str
) -> None:
    with pytest.raises(ValidationError) as error:
        site(cluster, **keys)
    assert any(named in f"{each['loc']} {each['msg']}" for each in error.value.errors())


@pytest.mark.parametrize(
    ("changes", "generation", "status", "held"),
    [
        ({}, 2, "Healthy", False),
        ({}, 3, "Progressing", False),
        ({"RollingOut": "True"}, 2, "Progressing", True),
        ({"MachinesReady": "Unknown"}, 2, "Progressing", False),
        ({"Paused": "True"}, 2, "Suspended", False),
    ],
)
def test_argo_cd_health_of_a_kubeadm_control_plane_is_derived_from_its_conditions(
    changes: dict[str, str], generation: int, status: str, held: bool
) -> None:
    (script,) = (
        lua for kind, lua in build_health_checks(site(enforce=True, **KUBEADM)).items() if "Kubeadm" in kind.name
    )
    conditions = {"RollingOut": "False", "Available": "True", "MachinesReady": "True"} | changes
    rows = [{"type": kind, "status": value, "observedGeneration": 2} for kind, value in conditions.items()]
    kcp = {
        "metadata": {"namespace": "default", "generation": generation, "ownerReferences": OWNER},
        "spec": {"replicas": 3},
        "status": {"replicas": 3, "observedGeneration": 1, "conditions": rows},
    }
    found, message = health(script, kcp)
    assert found == status
    assert ("submit --scope all --cluster a" in message) == held
