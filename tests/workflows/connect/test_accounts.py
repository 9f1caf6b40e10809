"""Tests of which accounts and rights a config file needs, and of which rights amount to admin."""

from typing import Any

import pytest

from guards.shared.workload_access import AccessRule
from tests.support.connect.sites import EXEC, SCALE, check, cluster, hook, site, with_only
from workflows.connect.accounts import READER_ACCOUNT, describe_grant, required_accounts
from workflows.connect.admin import explain_admin_risk
from workflows.connect.objects import admin_warnings

LEASES = "list leases.coordination.k8s.io in kube-node-lease"


def rights(**keys: Any) -> dict[str, list[str]]:
    found = site(**with_only(**keys))
    return {each.name: list(map(describe_grant, each.grants)) for each in required_accounts(found, found.clusters[0])}


def test_a_check_gets_only_the_request_that_it_makes() -> None:
    restores = check("Restore", apiVersion="velero.io/v1", namespace="velero", allowEmpty=True)
    assert rights(checks=[check("Node"), check("ConfigMap", "state", namespace="shop"), restores]) == {
        READER_ACCOUNT: [
            LEASES,
            "list nodes in the whole cluster",
            "get configmaps named state in shop",
            "list restores.velero.io in velero",
            "get namespaces named velero in velero",
        ]
    }


@pytest.mark.parametrize(
    "keys",
    [
        {"checks": [check("Node", secret="mine"), check("Pod", cluster="management")]},
        {"checks": [{"name": "up", "prometheus": {"url": "https://example.org", "query": "up"}}]},
        {"preconditions": {"disruptionBudgets": {"secret": "mine"}}},
        {"clusters": [cluster(), cluster("lab", checks=[check("Node")], hooks={"afterMachine": [hook(EXEC)]})]},
        {"hooks": {"afterMachine": [hook()]}},
        {
            "clusters": [cluster(enforce=False), cluster("lab")],
            "preconditions": {"localVolumes": True},
            "storage": [{"kind": "rook", "disks": "wiped"}],
            "hooks": {"afterMachine": [hook(EXEC)]},
        },
    ],
    ids=["own secret", "prometheus", "own budget secret", "other cluster", "hook without rules", "watch mode"],
)
def test_what_does_not_use_this_clusters_accounts_adds_no_right(keys: dict[str, Any]) -> None:
    assert rights(**keys) == {READER_ACCOUNT: [LEASES]}


def test_preconditions_get_their_reads() -> None:
    budgets = rights(preconditions={"disruptionBudgets": {"secret": "capi-rollout-kubeconfigs"}})[READER_ACCOUNT]
    assert "list poddisruptionbudgets.policy in the whole cluster" in budgets
    assert "persistentvolumes" in " ".join(rights(preconditions={"localVolumes": True})[READER_ACCOUNT])


def test_file_without_preconditions_gets_the_reads_of_them_all() -> None:
    found = site()
    reader, _drain = required_accounts(found, found.clusters[0])
    resources = {resource for grant in reader.grants for resource in grant.resources}
    assert {"poddisruptionbudgets", "pods", "persistentvolumes", "daemonsets", "pods/log"} <= resources


def test_drain_has_an_account_of_its_own_unless_it_is_waived() -> None:
    assert rights(preconditions={"localVolumes": True})["capi-rollout-drain"] == [
        "list, patch nodes in the whole cluster",
        "create pods/eviction in the whole cluster",
    ]
    assert list(rights(preconditions={"localVolumes": True, "waive": ["undrained-node"]})) == [READER_ACCOUNT]


def test_hooks_of_one_name_get_an_account_for_each_phase_also_in_a_pool() -> None:
    pools = [{"name": "storage", "hooks": {"afterMachine": [hook(EXEC)]}}]
    assert rights(hooks={"beforeMachine": [hook(SCALE)]}, clusters=[cluster(workers=pools)]) == {
        READER_ACCOUNT: [LEASES],
        "capi-rollout-hook-before-machine-drain": ["get, patch deployments/scale.apps in shop"],
        "capi-rollout-hook-after-machine-drain": ["create pods/exec in shop"],
    }


@pytest.mark.parametrize("disks", ["wiped", "kept"])
@pytest.mark.parametrize("kind", ["rook", "longhorn", "cloudnativepg"])
def test_reading_and_changing_a_storage_system_are_separate_accounts(kind: str, disks: str) -> None:
    found = site(storage=[{"kind": kind, "disks": disks}])
    reader, *changers, _drain = required_accounts(found, found.clusters[0])
    assert {verb for grant in reader.grants for verb in grant.verbs} == {"get", "list"}
    assert AccessRule("", ("nodes",), ("get",)) in reader.grants
    assert list(admin_warnings([reader], {})) == []
    assert [each.kubeconfig_secret_name for each in changers] in (
        [f"capi-rollout-storage-{kind}"],
        [] if disks == "kept" else None,
    )


def test_entries_of_one_kind_share_an_account() -> None:
    entries = [{"kind": "rook", "disks": "wiped", "namespace": name} for name in ("fast", "slow")]
    assert {each.split()[-1] for each in rights(storage=entries)["capi-rollout-storage-rook"]} == {"fast", "slow"}


def grant(text: str) -> AccessRule:
    verb, resource, *namespace = text.split()
    group, _, resource = resource.partition(":")
    return AccessRule(group, ("harmless", resource), ("watch", verb), *namespace)


@pytest.mark.parametrize(
    "rule",
    [
        *("create :pods shop", "patch :pods", "update :pods/ephemeralcontainers", "patch apps:deployments shop"),
        *("create batch:cronjobs", "get :pods/exec shop", "get :nodes/proxy", "create :persistentvolumes"),
        *("create rbac.authorization.k8s.io:rolebindings shop", "patch :configmaps", "patch :configmaps kube-system"),
        *("delete admissionregistration.k8s.io:validatingwebhookconfigurations", "patch :namespaces"),
        *("update certificates.k8s.io:certificatesigningrequests/approval", "approve certificates.k8s.io:signers"),
        *("patch kustomize.toolkit.fluxcd.io:kustomizations", "patch cluster.x-k8s.io:machines"),
    ],
)
def test_rule_amounts_to_admin(rule: str) -> None:
    assert explain_admin_risk(grant(rule))


@pytest.mark.parametrize(
    "rule",
    [
        *("list :pods", "delete :pods shop", "create :pods/eviction", "get :pods/log", "patch :nodes"),
        *("patch apps:deployments/scale", "patch :configmaps shop", "list rbac.authorization.k8s.io:roles"),
        "patch longhorn.io:pods",
    ],
)
def test_rule_does_not_amount_to_admin(rule: str) -> None:
    assert explain_admin_risk(grant(rule)) == ""
