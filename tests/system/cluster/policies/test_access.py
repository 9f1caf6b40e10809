"""Tests on a real API server that each exported ServiceAccount has exactly the permissions declared in
`guards.kube.rbac`.
"""

import json
from collections.abc import Iterator
from functools import cache
from hashlib import sha256

import pytest

from guards.kube.access import INFRA_GROUP, TALOS_CONTROL_PLANE, infrastructure_kind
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
from guards.shared.naming import lease_name
from tests.system.cluster.support.management import SITE, Management
from workflows.manifests import rbac
from workflows.site import Site, load
from workflows.yamls import plain as yamls

pytestmark = pytest.mark.cluster("capi")

RUNNER, SENSOR, EVENT_SOURCE = "capi-rollout-runner", "capi-rollout-sensor", "capi-rollout-event-source"
REMEDIATOR, BACKSTOP, DRILL = "capi-rollout-remediator", "capi-rollout-backstop", "capi-rollout-drill"
ACCOUNTS = (RUNNER, REMEDIATOR, SENSOR, EVENT_SOURCE, BACKSTOP, DRILL)
RUNS, CLUSTERS = "rights-runs", "rights-clusters"
"""The namespaces for this module's Workflows and Clusters, separate from those that other tests use."""
MACHINES = ((INFRA_GROUP, "devmachines"),)
LEASES = (lease_name("homelab"),)
POLLED = TALOS_CONTROL_PLANE, infrastructure_kind("DevMachine", INFRA_GROUP, "v1beta2")
TEMPLATE_OWNERS = RbacRule(INFRA_GROUP, ("devmachinetemplates",), verbs=("get",))
TABLE: dict[tuple[str, str], tuple[RbacRule, ...]] = {
    (RUNNER, CLUSTERS): cluster_rbac_rules(MACHINES, LEASES),
    (RUNNER, RUNS): RUN_RULES,
    (REMEDIATOR, CLUSTERS): cluster_rbac_rules(MACHINES, LEASES, remediator=True),
    (REMEDIATOR, RUNS): RUN_RULES,
    (SENSOR, CLUSTERS): (),
    (SENSOR, RUNS): SENSOR_RULES,
    (EVENT_SOURCE, CLUSTERS): EVENT_SOURCE_RULES,
    (EVENT_SOURCE, RUNS): (),
    (BACKSTOP, CLUSTERS): (*backstop_rbac_rules(POLLED, LEASES, ()), TEMPLATE_OWNERS),
    (BACKSTOP, RUNS): (*BACKSTOP_RUN_RULES, *BACKSTOP_START_RULES),
    (DRILL, CLUSTERS): (
        *select_read_only_rules(cluster_rbac_rules(MACHINES, (), providers=(TALOS_CONTROL_PLANE,))),
        TEMPLATE_OWNERS,
    ),
    (DRILL, RUNS): DRILL_RULES,
}
TALOS = f"/apis/controlplane.cluster.x-k8s.io/v1alpha3/namespaces/{CLUSTERS}/taloscontrolplanes"
MACHINES_PATH = f"/apis/cluster.x-k8s.io/v1beta2/namespaces/{CLUSTERS}/machines"
PATCHED = f"""
apiVersion: cluster.x-k8s.io/v1beta2
kind: Machine
metadata: {{name: any, namespace: {CLUSTERS}, annotations: {{cluster.x-k8s.io/paused: "true"}}}}
"""
"""The Machine manifest that the tests pass to kubectl on stdin.

Only `apply --server-side` reads it, and sends it as a PATCH.
"""
Right = tuple[str, str, str, str]
"""An RBAC permission as (verb, group, resource, object name); an empty name means all objects."""


@cache
def as_account(management: Management, account: str) -> tuple[str, ...]:
    """Return kubectl flags that authenticate as this ServiceAccount."""
    return as_token(management, management.kubectl("-n", RUNS, "create", "token", account).strip())


def rights(management: Management, account: str, namespace: str) -> set[Right]:
    """Return the ServiceAccount's permissions in the namespace, according to SelfSubjectRulesReview."""
    review = {
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SelfSubjectRulesReview",
        "spec": {"namespace": namespace},
    }
    kubectl = ("kubectl", *as_account(management, account), "create", "--validate=false", "-o", "json", "-f", "-")
    answer = json.loads(management.run(*kubectl, stdin=json.dumps(review)).stdout)
    assert not answer["status"]["incomplete"]
    return {
        (verb, group, resource, name)
        for rule in answer["status"]["resourceRules"]
        for verb in rule["verbs"]
        for group in rule["apiGroups"]
        for resource in rule["resources"]
        for name in rule.get("resourceNames") or ("",)
    }


def as_token(management: Management, token: str) -> tuple[str, ...]:
    """Return kubectl flags for a kubeconfig with only this token, because a client certificate
    would take precedence.
    """
    config = yamls.load(management.kubeconfig.read_text())
    bare = {**config, "users": [{"name": user["name"], "user": {"token": token}} for user in config["users"]]}
    path = management.folder / f"{sha256(token.encode()).hexdigest()[:16]}.kubeconfig"
    path.write_text(json.dumps(bare))
    return ("--kubeconfig", str(path))


@pytest.fixture(scope="module")
def everything() -> Site:
    """Return a config that exports every ServiceAccount, in dedicated namespaces."""
    document = load(SITE).model_dump(by_alias=True)
    document["argo"]["namespace"] = RUNS
    document["clusters"] = [document["clusters"][0] | {"namespace": CLUSTERS}]
    document["remediation"]["enabled"] = document["events"]["enabled"] = document["backstop"] = True
    return Site.model_validate(document)


@pytest.fixture(scope="module", autouse=True)
def applied(management: Management, everything: Site) -> Iterator[None]:
    """Create the namespaces and apply the exported RBAC unchanged."""
    for namespace in (RUNS, CLUSTERS):
        management.apply(f"{{apiVersion: v1, kind: Namespace, metadata: {{name: {namespace}}}}}")
    management.apply(yamls.dump_all(rbac.build_manifests(everything)))
    yield
    management.kubectl("delete", "namespace", RUNS, CLUSTERS, "--wait=false")


@pytest.fixture(scope="module")
def basics(management: Management, applied: None) -> set[Right]:
    """Return the baseline permissions that every ServiceAccount has."""
    management.kubectl("-n", RUNS, "create", "serviceaccount", "nobody-special")
    return rights(management, "nobody-special", CLUSTERS)


def test_permission_tests_cover_every_exported_service_account(everything: Site) -> None:
    exported = {
        each["metadata"]["name"] for each in rbac.build_manifests(everything) if each["kind"] == "ServiceAccount"
    }
    assert exported == set(ACCOUNTS) == {account for account, _ in TABLE}


@pytest.mark.parametrize(("account", "namespace"), TABLE)
def test_each_service_account_has_exactly_its_declared_rbac_permissions(
    management: Management, basics: set[Right], account: str, namespace: str
) -> None:
    wanted = {
        (verb, rule.group, resource, name)
        for rule in TABLE[account, namespace]
        for verb in rule.verbs
        for resource in rule.resources
        for name in rule.resource_names or ("",)
    }
    assert rights(management, account, namespace) - basics == wanted


@pytest.mark.parametrize(
    "forbidden",
    [
        ("replace", "--raw", f"{TALOS}/any", "-f", "/dev/null"),
        ("apply", "--server-side", "--validate=false", "-f", "-"),
        ("get", "secrets"),
        ("-n", RUNS, "get", "secrets"),
        ("-n", RUNS, "delete", "workflows", "any"),
        ("-n", "kube-system", "get", "machines"),
        ("create", "serviceaccount", "x"),
    ],
    ids=" ".join,
)
@pytest.mark.parametrize("account", ACCOUNTS)
def test_sensitive_requests_are_forbidden_for_every_service_account(
    management: Management, account: str, forbidden: tuple[str, ...]
) -> None:
    """Authorization rejects the request before the API server checks whether the object exists."""
    where = () if forbidden[0] == "-n" else ("-n", CLUSTERS)
    command = ("kubectl", *as_account(management, account), *where, *forbidden)
    done = management.run(*command, stdin=PATCHED, check=False)
    assert done.returncode != 0
    assert "forbidden" in done.stderr.lower()


@pytest.mark.parametrize("account", [RUNNER, REMEDIATOR, BACKSTOP])
def test_service_accounts_cannot_read_unrelated_leases(management: Management, account: str) -> None:
    kubectl = ("kubectl", *as_account(management, account), "-n", CLUSTERS)
    own = management.run(*kubectl, "get", "lease", *LEASES, check=False)
    assert "not found" in own.stderr.lower()
    other = management.run(*kubectl, "get", "lease", "somebody-elses", check=False)
    assert "forbidden" in other.stderr.lower()


@pytest.mark.parametrize("account", ACCOUNTS)
def test_only_the_remediator_may_delete_a_machine(management: Management, account: str) -> None:
    kubectl = ("kubectl", *as_account(management, account), "-n", CLUSTERS)
    done = management.run(*kubectl, "delete", "--raw", f"{MACHINES_PATH}/any", check=False)
    assert done.returncode != 0
    assert ("forbidden" in done.stderr.lower()) == (account != REMEDIATOR)
