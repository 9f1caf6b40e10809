"""Tests of the `doctor` checks `connection` and `hooks`."""

import json
from typing import Any

import pytest
import yaml

from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.support.checks.sources import b64
from tests.support.connect.clusters import item
from tests.support.connect.sites import SCALE, check, cluster, config, hook, hooks
from tests.workflows.connect.conftest import World

pytestmark = pytest.mark.thorough

CONNECT = "capi-rollout connect --cluster default/homelab"


def rows(world: World, name: str) -> list[tuple[str, str]]:
    found = [each for each in json.loads(world.run("doctor", "-o", "json").stdout)["checks"] if each["check"] == name]
    assert name != "connection" or all(each["next"] == CONNECT for each in found if each["result"] == "bad")
    return [(each["result"], each["seen"]) for each in found]


def results(world: World) -> list[str]:
    return [result for result, _ in rows(world, "connection")]


@pytest.mark.deep
def test_missing_connection_fails_only_if_the_config_file_needs_an_account(world: World) -> None:
    assert results(world) == ["unknown"]
    world.configure(preconditions={"localVolumes": True})
    assert results(world) == ["unknown", "bad", "bad"]
    world.configure(clusters=[cluster(enforce=False)])
    assert results(world) == ["good"]


def test_each_account_is_reviewed_for_what_the_config_file_needs_now(world: World) -> None:
    world.configure(hooks=hooks(SCALE))
    world.connect()
    assert results(world) == ["good", "good"]
    wider = hooks(SCALE | {"verbs": ["get", "update"]}) | {"afterMachine": [hook(SCALE)]}
    world.configure(checks=[check("Node")], hooks=wider)
    assert [(result, seen.partition("Secret ")[2]) for result, seen in rows(world, "connection")] == [
        ("bad", f"{KUBECONFIGS_SECRET} may not list nodes in the whole cluster"),
        ("bad", "capi-rollout-hook-before-machine-drain may not update deployments/scale.apps in shop"),
        ("bad", "capi-rollout-hook-after-machine-drain is missing"),
    ]


@pytest.mark.deep
def test_surveys_share_the_proof_that_the_kubeconfig_is_read_only(world: World) -> None:
    (world.folder / "rollout.yaml").write_text(yaml.safe_dump(config()))
    world.connect("--yes")
    world.workload.seen.clear()
    assert results(world) == ["good", "good"]
    proofs = [request for request in world.workload.seen if b'"resource": "secrets"' in request.body]
    assert len(proofs) == 1  # for the check `connection` and the three surveys


@pytest.mark.deep
def test_kubeconfig_without_the_rights_of_the_defaults_fails_until_connect_is_repeated(world: World) -> None:
    world.connect()
    (world.folder / "rollout.yaml").write_text(yaml.safe_dump(config()))
    (result, seen), drain = rows(world, "connection")
    assert (result, drain[0]) == ("bad", "bad")
    assert [each for each in ("poddisruptionbudgets", "persistentvolumes", "daemonsets") if each not in seen] == []
    assert "bad" in [result for result, _ in rows(world, "node-test")]
    world.connect("--yes")
    assert results(world) == ["good", "good"]


@pytest.mark.deep
def test_workloads_key_needs_rights_that_connect_grants(world: World) -> None:
    world.configure(preconditions={"allVolumes": True})
    world.connect()
    world.configure(preconditions={"allVolumes": True, "workloads": True})
    (result, seen), _drain = rows(world, "connection")
    assert result == "bad"
    assert "may not list daemonsets.apps" in seen
    world.connect()
    assert results(world) == ["good", "good"]


@pytest.mark.deep
def test_revoked_account_fails_and_what_cannot_be_asked_is_no_pass(world: World) -> None:
    world.connect()
    del world.workload.objects["", "serviceaccounts", "kube-system", "capi-rollout-reader"]
    assert results(world) == ["bad"]
    world.workload.close()
    assert results(world) == ["unknown"]
    world.management.refusals["GET", "secrets"] = 403
    assert results(world) == ["unknown"]


def test_admin_kubeconfig_does_not_pass_as_the_read_only_account(world: World) -> None:
    world.configure(preconditions={"localVolumes": True})
    data = {"default.homelab": b64(world.workload.kubeconfig())}
    world.management.put(item("v1", "Secret", f"argo/{KUBECONFIGS_SECRET}", data=data))
    assert "may delete nodes" in rows(world, "connection")[1][1]


def claim(name: str, phase: str, **spec: str) -> dict[str, Any]:
    return item("v1", "PersistentVolumeClaim", f"argo/{name}", spec=spec, status={"phase": phase})


@pytest.mark.deep
def test_claims_and_secrets_of_applied_hooks_must_be_usable(world: World) -> None:
    volumes = [
        *({"persistentVolumeClaim": {"claimName": name}} for name in ("bound", "pending", "late", "absent", "{{x}}")),
        {"secret": {"secretName": "talos", "items": [{"key": "{{workflow.parameters.clusterName}}"}]}},
        {"secret": {"secretName": "spare", "optional": True}},
    ]
    env = [{"valueFrom": {"secretKeyRef": {"name": "talos", "key": "typo"}}}, {"value": "plain"}]
    own = {"name": "hook-before-machine-drain", "volumes": volumes, "script": {"env": env}}
    referenced = {"name": "smoke", "container": {"envFrom": [{"secretRef": {"name": "login"}}]}}
    for name, template in (("capi-rollout-orchestrator", own), ("ops", referenced)):
        spec = {"templates": [template]}
        world.management.put(item("argoproj.io/v1alpha1", "WorkflowTemplate", f"argo/{name}", spec=spec))
    world.management.put(
        claim("bound", "Bound"),
        claim("pending", "Pending"),
        claim("late", "Pending", storageClassName="lazy"),
        item("storage.k8s.io/v1", "StorageClass", "lazy", volumeBindingMode="WaitForFirstConsumer"),
        item("v1", "Secret", "argo/talos", data={"config": ""}),
    )
    world.configure(
        hooks={"beforeMachine": [hook(), {"name": "s", "templateRef": {"name": "ops", "template": "smoke"}}]}
    )
    assert [(result, seen.partition("argo/")[2]) for result, seen in rows(world, "hooks")] == [
        ("good", "bound is bound"),
        ("bad", "pending is Pending, so the hook's pod cannot start"),
        ("unknown", "late is bound only when a pod uses it"),
        ("bad", "absent does not exist"),
        ("good", "talos exists"),
        ("bad", "talos has no key typo"),
        ("bad", "login does not exist"),
    ]
