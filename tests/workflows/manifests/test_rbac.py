"""The exported RBAC grants exactly the permissions that guards/kube/access.py declares for the
workflow's API requests.
"""

from functools import partial
from typing import Any

import pytest

from ci.cluster.settings import ROOT
from guards.kube.access import (
    EVENT,
    INFRA_GROUP,
    TALOS_CONFIG,
    TALOS_CONFIG_TEMPLATE,
    TALOS_CONTROL_PLANE,
    infrastructure_kind,
)
from guards.kube.capi.control_planes.kubeadm import KUBEADM
from guards.kube.rbac import (
    BACKSTOP_RUN_RULES,
    BACKSTOP_START_RULES,
    DRILL_RULES,
    EVENT_SOURCE_RULES,
    RUN_RULES,
    SENSOR_RULES,
    RbacRule,
    backstop_rbac_rules,
    cluster_rbac_rules,
    select_read_only_rules,
)
from workflows.manifests.rbac import list_bound_roles
from workflows.site import Site

METAL = (("infrastructure.cluster.x-k8s.io", "metalmachines"),)
DEV = (("infrastructure.cluster.x-k8s.io", "devmachines"),)
HOMELAB, LAB = ("capi-rollout-homelab",), ("capi-rollout-lab",)
LEASES = (*HOMELAB, "capi-rollout.attention.homelab")
"""The names of the two Leases that runs use for the example cluster in enforce mode."""

READS_PERMITS = RbacRule("capi-rollout.github.io", ("rolloutpermits",), ("get",))
METAL_TEMPLATES = RbacRule(INFRA_GROUP, ("metalmachinetemplates",), ("get",))
DEV_TEMPLATES = RbacRule(INFRA_GROUP, ("devmachinetemplates",), ("get",))
Access = set[tuple[str, str, str, str]]
"""A set of permissions, each (group, resource, verb, object name). An empty name means all objects."""


CONTROL_PLANES = TALOS_CONTROL_PLANE, KUBEADM.kind
any_provider_rules = partial(
    cluster_rbac_rules, providers=(*CONTROL_PLANES, TALOS_CONFIG, TALOS_CONFIG_TEMPLATE, EVENT)
)
"""The rules for a cluster that names no provider. The community provider explains a held deletion in an Event."""


def polled(machines: str) -> tuple[Any, ...]:
    return *CONTROL_PLANES, EVENT, infrastructure_kind(machines, INFRA_GROUP, "v1")


def table(*rules: RbacRule) -> Access:
    return {
        (rule.group, resource, verb, name)
        for rule in rules
        for resource in rule.resources
        for verb in rule.verbs
        for name in rule.resource_names or ("",)
    }


def granted(documents: list[dict[str, Any]]) -> dict[tuple[str, str], Access]:
    """Return the effective permissions that the exported Roles and bindings grant, by (ServiceAccount, namespace)."""
    roles = {(d["metadata"]["namespace"], d["metadata"]["name"]): d["rules"] for d in documents if d["kind"] == "Role"}
    found: dict[tuple[str, str], Access] = {}
    for binding in (document for document in documents if document["kind"] == "RoleBinding"):
        namespace = binding["metadata"]["namespace"]
        assert binding["roleRef"]["kind"] == "Role"
        for subject in binding["subjects"]:
            access = found.setdefault((subject["name"], namespace), set())
            for rule in roles[namespace, binding["roleRef"]["name"]]:
                access |= read(rule)
    return found


def read(rule: dict[str, Any]) -> Access:
    assert rule.keys() <= {"apiGroups", "resources", "verbs", "resourceNames"}
    names = rule.get("resourceNames", [""])
    return {(g, r, v, n) for g in rule["apiGroups"] for r in rule["resources"] for v in rule["verbs"] for n in names}


def test_example_config_grants_exactly_the_permissions_that_each_component_declares(files: Any) -> None:
    assert granted(files["capi-rollout/rbac.yaml"]) == {
        ("capi-rollout-runner", "argo"): table(*RUN_RULES),
        ("capi-rollout-runner", "default"): table(*any_provider_rules(METAL, LEASES, permits=HOMELAB)),
        ("capi-rollout-event-source", "default"): table(*EVENT_SOURCE_RULES),
        ("capi-rollout-sensor", "argo"): table(*SENSOR_RULES),
        ("capi-rollout-drill", "argo"): table(*DRILL_RULES),
        ("capi-rollout-drill", "default"): table(
            *select_read_only_rules(
                any_provider_rules(METAL, (), providers=(*CONTROL_PLANES, TALOS_CONFIG_TEMPLATE, EVENT))
            ),
            READS_PERMITS,
            METAL_TEMPLATES,
        ),
    }


@pytest.mark.thorough
def test_config_with_remediation_and_two_cluster_namespaces_exports_exactly_the_required_permissions(
    rich_files: Any,
) -> None:
    assert granted(rich_files["capi-rollout/rbac.yaml"]) == {
        ("capi-rollout-runner", "argo"): table(*RUN_RULES),
        ("capi-rollout-remediator", "argo"): table(*RUN_RULES),
        ("capi-rollout-runner", "default"): table(*any_provider_rules(METAL, LEASES, permits=HOMELAB)),
        ("capi-rollout-remediator", "default"): table(
            *any_provider_rules(METAL, LEASES, remediator=True, permits=HOMELAB)
        ),
        ("capi-rollout-runner", "lab"): table(*any_provider_rules(DEV, LAB)),
        ("capi-rollout-remediator", "lab"): table(*any_provider_rules(DEV, LAB, remediator=True)),
        ("capi-rollout-event-source", "default"): table(*EVENT_SOURCE_RULES),
        ("capi-rollout-event-source", "lab"): table(*EVENT_SOURCE_RULES),
        ("capi-rollout-sensor", "argo"): table(*SENSOR_RULES),
        ("capi-rollout-drill", "argo"): table(*DRILL_RULES),
        ("capi-rollout-drill", "default"): table(
            *select_read_only_rules(
                any_provider_rules(METAL, (), providers=(*CONTROL_PLANES, TALOS_CONFIG_TEMPLATE, EVENT))
            ),
            READS_PERMITS,
            METAL_TEMPLATES,
        ),
        ("capi-rollout-drill", "lab"): table(
            *select_read_only_rules(any_provider_rules(DEV, (), providers=CONTROL_PLANES)), DEV_TEMPLATES
        ),
        ("capi-rollout-backstop", "argo"): table(*BACKSTOP_RUN_RULES, *BACKSTOP_START_RULES),
        ("capi-rollout-backstop", "default"): table(
            *backstop_rbac_rules(polled("MetalMachine"), HOMELAB, HOMELAB), METAL_TEMPLATES
        ),
        ("capi-rollout-backstop", "lab"): table(*backstop_rbac_rules(polled("DevMachine"), LAB, ()), DEV_TEMPLATES),
    }


@pytest.mark.thorough
def test_runner_gets_both_workflow_and_cluster_permissions_if_the_cluster_is_in_the_argo_namespace(
    watch_site: Site, parsed: Any
) -> None:
    document = watch_site.model_dump(by_alias=True)
    document["argo"]["namespace"] = "default"

    access = granted(parsed(Site.model_validate(document))["capi-rollout/rbac.yaml"])

    assert access["capi-rollout-runner", "default"] == table(*RUN_RULES, *any_provider_rules(METAL, HOMELAB))


@pytest.mark.parametrize("which", ["files", "rich_files"])
def test_rbac_has_no_cluster_roles_wildcards_or_secret_access(which: str, request: pytest.FixtureRequest) -> None:
    exported = request.getfixturevalue(which)
    rbac = exported["capi-rollout/rbac.yaml"]
    everywhere = [document for documents in exported.values() for document in documents]

    assert not [document for document in everywhere if document.get("kind", "").startswith("ClusterRole")]
    assert {document["kind"] for document in rbac} == {"ServiceAccount", "Role", "RoleBinding"}
    for access in granted(rbac).values():
        assert not [right for right in access if "*" in right or "secrets" in right]


def test_only_remediator_service_account_may_delete_and_it_may_delete_only_machines(rich_files: Any) -> None:
    deletes = {
        (account, resource)
        for (account, _), access in granted(rich_files["capi-rollout/rbac.yaml"]).items()
        for _, resource, verb, _ in access
        if verb in ("delete", "deletecollection")
    }
    assert deletes == {("capi-rollout-remediator", "machines")}


@pytest.mark.parametrize(("enabled", "namespaces"), [(True, {"talos"}), (False, set())])
def test_machines_may_be_deleted_only_where_a_run_can_be_asked_to(enabled: bool, namespaces: set[str]) -> None:
    infrastructure = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
    clusters = [
        {"name": name, "namespace": name, "controlPlaneProvider": name, "infrastructure": infrastructure}
        for name in ("talos", "kubeadm")
    ]
    site = Site.model_validate(
        {
            "image": {"name": "registry.test/guards", "tag": "1"},
            "remediation": {"enabled": enabled},
            "clusters": clusters,
        }
    )
    deleting = [role for role in list_bound_roles(site) if any("delete" in rule.verbs for rule in role.rules)]
    assert {role.namespace for role in deleting} == namespaces


@pytest.mark.parametrize("enforce", [True, False])
def test_security_page_names_the_accounts_that_read_talos_configs_and_no_other_account_may(
    watch_site: Site, enforce: bool
) -> None:
    document = watch_site.model_dump(by_alias=True)
    document |= {"enforce": enforce, "backstop": True, "serviceAccounts": ["guards", "submitter"]}
    document["remediation"]["enabled"] = True
    readers = {
        account.removeprefix("capi-rollout-")
        for role in list_bound_roles(Site.model_validate(document))
        for account in role.service_account_names
        if any(TALOS_CONFIG.plural in rule.resources for rule in role.rules)
    }
    assert readers == {"runner", "remediator"}
    (disclosure,) = (line for line in (ROOT / "SECURITY.md").read_text().splitlines() if "| TalosConfigs" in line)
    assert [account for account in readers if f"`{account}`" not in disclosure] == []


@pytest.mark.parametrize("which", ["files", "rich_files"])
def test_exported_service_accounts_match_those_in_use(which: str, request: pytest.FixtureRequest) -> None:
    exported = request.getfixturevalue(which)
    accounts = {d["metadata"]["name"] for d in exported["capi-rollout/rbac.yaml"] if d["kind"] == "ServiceAccount"}
    templates = [d["spec"] for documents in exported.values() for d in documents if d.get("kind") == "WorkflowTemplate"]
    used = {template["serviceAccountName"] for template in templates}
    parts = [part for template in templates for part in template["templates"]]
    used |= {part["serviceAccountName"] for part in parts if "serviceAccountName" in part}
    for kind in ("event-source", "sensor"):
        used.add(exported[f"capi-rollout/{kind}-capi-rollout.yaml"][0]["spec"]["template"]["serviceAccountName"])

    assert used == accounts


def test_event_source_sensor_and_backstop_have_minimal_permissions(rich_files: Any) -> None:
    """The expected permissions are hard-coded, so that the test fails if those declared in guards/kube/access.py are
    widened.
    """
    control_planes = ("controlplane.cluster.x-k8s.io", "taloscontrolplanes")
    workflows, results = ("argoproj.io", "workflows"), ("argoproj.io", "workflowtaskresults")
    rights = granted(rich_files["capi-rollout/rbac.yaml"])
    by_name = {resource for access in rights.values() for _, resource, _, name in access if name}
    assert by_name == {"leases", "rolloutpermits", "rolloutpermits/status", "workflowtemplates", "cronworkflows"}
    access = {where: {right[:3] for right in found} for where, found in rights.items()}

    assert access["capi-rollout-event-source", "default"] == {(*control_planes, "list"), (*control_planes, "watch")}
    assert access["capi-rollout-sensor", "argo"] == {(*workflows, "create")}
    assert {right[1:] for right in rights["capi-rollout-backstop", "default"]} == {
        ("clusters", "get", ""),
        *((kind, "list", "") for kind in ("machines", "machinesets", "machinedeployments", "machinehealthchecks")),
        *(
            (kind, verb, "")
            for kind in ("taloscontrolplanes", "kubeadmcontrolplanes", "events", "metalmachines")
            for verb in ("get", "list")
        ),
        ("metalmachines", "watch", ""),
        ("metalmachinetemplates", "get", ""),
        ("leases", "create", ""),
        *(("leases", verb, *HOMELAB) for verb in ("get", "update")),
        ("rolloutpermits", "get", *HOMELAB),
        ("rolloutpermits/status", "update", *HOMELAB),
    }
    assert access["capi-rollout-backstop", "argo"] == {
        *((*workflows, verb) for verb in ("get", "list", "create")),
        ("argoproj.io", "workflowtemplates", "get"),
        ("argoproj.io", "cronworkflows", "get"),
        *((*results, verb) for verb in ("create", "patch")),
    }


@pytest.mark.thorough
def test_lease_get_and_update_are_limited_to_configured_cluster_names(site: Site, parsed: Any) -> None:
    """Lease access must be limited by name, because other Leases in the namespace may serve another controller's leader
    election.

    The expected names are hard-coded.
    """
    document = site.model_dump(by_alias=True)
    twin = document["clusters"][0] | {"name": "second", "overlay": None}
    document["clusters"] = [document["clusters"][0], twin]

    access = granted(parsed(Site.model_validate(document))["capi-rollout/rbac.yaml"])

    assert {right[2:] for right in access["capi-rollout-runner", "default"] if right[1] == "leases"} == {
        ("create", ""),
        ("get", "capi-rollout-homelab"),
        ("get", "capi-rollout-second"),
        ("update", "capi-rollout-homelab"),
        ("update", "capi-rollout-second"),
        ("watch", "capi-rollout-homelab"),
        ("watch", "capi-rollout-second"),
        *(
            (verb, f"capi-rollout.attention.{name}")
            for verb in ("get", "update", "watch")
            for name in ("homelab", "second")
        ),
    }


@pytest.mark.thorough
def test_runner_is_granted_access_to_every_infrastructure_kind_of_a_cluster(site: Site, parsed: Any) -> None:
    """A run needs access to both machine kinds while a control plane migrates from one
    infrastructure kind to another.
    """
    document = site.model_dump(by_alias=True)
    metal = document["clusters"][0]["infrastructure"][0]
    proxy = metal | {"group": "infrastructure.example.com", "machines": "Proxy", "templates": "ProxyTemplate"}
    document["clusters"][0]["infrastructure"] = [metal, proxy]

    files = parsed(Site.model_validate(document))

    access = granted(files["capi-rollout/rbac.yaml"])["capi-rollout-runner", "default"]
    infrastructure = {right[:2] for right in access if right[0].startswith("infrastructure.")}
    assert infrastructure == {*METAL, ("infrastructure.example.com", "proxies")}
    (plane,) = files["homelab/talos-control-plane.yaml"]
    assert plane["spec"]["infrastructureTemplate"]["kind"] == "MetalMachineTemplate", "the first is what is written"


def test_rbac_rule_allows_only_listed_verbs_group_resources_and_names() -> None:
    rule = RbacRule("g", ("a", "b"), ("get", "list"))
    assert rule.allows("get", "g", "b")
    assert rule.allows("list", "g", "a", "x")
    for wrong in (("put", "g", "a"), ("get", "h", "a"), ("get", "g", "c")):
        assert not rule.allows(*wrong)
    named = RbacRule("g", ("a",), ("get",), ("x",))
    assert [named.allows("get", "g", "a", name) for name in ("x", "y", "")] == [True, False, False]
