"""Tests of the message that explains why a controller has not used its permit.

It blames controller back-off only while that is plausible.
"""

from datetime import timedelta

import pytest

from guards.core.advice.diagnoses.back_off import expected_back_off
from guards.core.advice.diagnoses.unused_permits import controller_may_retry, unused_permit_findings
from guards.kube.capi.control_planes import registry
from guards.shared.messages.remedies import Risk
from tests.support.core.builders import after
from tests.support.gate.polls import OLD, cases, machine_set, make_poll, override, permit, pool_of

MISSING = "DevMachineTemplate does not exist"
UNHEALTHY = "EtcdClusterHealthy is False"
TALOS = {"provider": "talos"}
KUBEADM = {"provider": "kubeadm", "kind": "KubeadmControlPlane", "etcd_safe_to_remove_names": ("cp-1",)}
DOMAINS = {"failure_domains": ("a", "b")}
BACK_OFF, UNKNOWN = ("back-off", "backs off"), ("unused-permit", "the cause is unknown")


def workers(seconds, **changes):
    return {"w": OLD, "permits": [permit("w-old", 2, granted_at=after(-seconds))]} | changes


def control_plane(seconds, pool, name="cp-1", **changes):
    return {"cp": OLD, "cp_pool": pool, "permits": [permit(name, granted_at=after(-seconds))]} | changes


CAUSES = {
    "just-granted": (workers(9), None),
    "back-off": (
        workers(10),
        ("back-off", "for up to 17m; next: make the controller retry now: kubectl -n default annotate"),
    ),
    "longest-back-off": (workers(17 * 60), BACK_OFF),
    "overdue": (workers(17 * 60 + 1), ("unused-permit", " logs deployment/capi-controller-manager")),
    "within-the-sync-period": (workers(90, sync_period="1m"), ("back-off", "for up to 1m30s")),
    "just-after-the-sync-period": (workers(91, sync_period="1m"), None),
    "after-the-sync-period": (workers(120, sync_period="1m"), UNKNOWN),
    "long-sync-period": (workers(18 * 60, sync_period="1h"), UNKNOWN),
    "error": (workers(10, w_pool={"blocked_reason": MISSING}), ("unused-permit", f'reports "{MISSING}"')),
    "nothing-was-rejected": (workers(120, w_pool={"machine_sets": (machine_set("w-old", 3),)}), UNKNOWN),
    "paused-pool": (workers(120, w_pool={"paused_object_names": ("MachineDeployment w",)}), None),
    "paused-cluster": (workers(120, cluster={"paused": True}), None),
    "talos-may-wait-for-a-boot": (control_plane(119, TALOS), None),
    "talos-does-not-back-off": (control_plane(120, TALOS), ("unused-permit", "provider=control-plane-talos ")),
    "talos-ignores-domains": (control_plane(25 * 60, TALOS, cluster=DOMAINS), UNKNOWN),
    "talos-unhealthy": (control_plane(10, TALOS | {"health_problems": (UNHEALTHY,)}), ("unused-permit", UNHEALTHY)),
    "kubeadm": (control_plane(120, KUBEADM), BACK_OFF),
    "kubeadm-sync-period": (control_plane(120, KUBEADM, sync_period="1m"), UNKNOWN),
    "kubeadm-has-not-compared": (
        control_plane(120, KUBEADM | {"unknown_state_reasons": ("generation 2 is new",)}),
        UNKNOWN,
    ),
    "kubeadm-error": (control_plane(10, KUBEADM | {"blocked_reason": MISSING}), ("unused-permit", MISSING)),
    "kubeadm-unhealthy": (control_plane(10, KUBEADM | {"health_problems": (UNHEALTHY,)}), ("unused-permit", UNHEALTHY)),
    "kubeadm-repair": (
        control_plane(10, KUBEADM | {"health_problems": (UNHEALTHY,)}, cp="old+broken old old"),
        BACK_OFF,
    ),
    "kubeadm-marked": (control_plane(10, KUBEADM, cp="old+marked old old", cluster=DOMAINS), BACK_OFF),
    "community-sync-period": (control_plane(120, {"provider": "talos-community"}, sync_period="1m"), BACK_OFF),
    "open-pool": (
        control_plane(10, KUBEADM, permits=[], overrides=[override("Cluster", "homelab", created_at=after(-10))]),
        BACK_OFF,
    ),
}


@pytest.mark.parametrize(("state", "expected"), **cases(CAUSES))
def test_message_gives_the_likely_reason_why_a_controller_has_not_used_its_permit(state, expected):
    found = list(unused_permit_findings(make_poll(**state)))
    assert [each.rule for each in found] == ([expected[0]] if expected else [])
    for each in found:
        assert expected[1] in each.text_with_remedies
        assert "delete-machine" not in each.text_with_remedies
        assert ("back" in each.text) is (each.rule == "back-off")


ANNOTATIONS = {
    "another-goes-first": (control_plane(10, TALOS, "cp-2"), "delete-machine", "cp-2", "=true"),
    "another-is-marked": (control_plane(10, TALOS, cp="old old+marked old"), "delete-machine", "cp-2", "-"),
    "failure-domains": (control_plane(10, KUBEADM, cluster=DOMAINS), "back-off", "cp-1", "=true"),
}


@pytest.mark.parametrize(("state", "rule", "machine", "change"), **cases(ANNOTATIONS))
def test_run_suggests_the_delete_machine_annotation_to_steer_the_provider_to_the_permitted_machine(
    state, rule, machine, change
):
    (found,) = unused_permit_findings(make_poll(**state))
    assert found.rule == rule
    assert found.remedies[-1].loss is (Risk.DATA if change == "=true" else Risk.NOTHING)
    assert found.text_with_remedies.endswith(
        f"annotate machines.cluster.x-k8s.io {machine} cluster.x-k8s.io/delete-machine{change}"
    )


@pytest.mark.parametrize("provider", [each for each in registry.PROVIDERS if registry.adapter_for_provider(each)])
def test_message_about_an_unused_permit_suggests_reading_the_logs_of_the_providers_controller(provider):
    pool = {"provider": provider, "kind": registry.adapter_for_provider(provider).kind.name}
    (found,) = unused_permit_findings(make_poll(**control_plane(3600, pool)))
    assert " logs deployment/" in found.text_with_remedies


@pytest.mark.parametrize("period", ["0s", "1s", "1h"])
def test_unused_permit_is_attributed_to_controller_back_off_for_up_to_17_minutes(period):
    waits = [controller_may_retry(make_poll(**workers(minutes * 60, sync_period=period))) for minutes in (16, 17)]
    assert waits == [True, False]


@pytest.mark.parametrize(("period", "minutes"), [("0s", 10), ("1m", 1), ("1h", 17)])
def test_estimated_controller_back_off_depends_on_the_controllers_sync_period(period, minutes):
    poll = make_poll(cp_pool=TALOS, sync_period=period)
    assert [expected_back_off(poll, pool_of(poll, name)) for name in ("cp", "w")] == [
        timedelta(0),
        timedelta(minutes=minutes),
    ]
