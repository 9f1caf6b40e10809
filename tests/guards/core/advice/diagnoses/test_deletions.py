"""The stage and the remedies of a deletion that does not end, from the Machine as the API server sends it."""

import shlex
from dataclasses import replace

import pytest

from guards.core.advice.diagnoses.deletions import find_stuck_deletions
from guards.core.advice.remedies.suggest import suggest_remedies
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.kube.capi.conditions import CONDITIONS_PATH, get_condition
from guards.kube.capi.machines import read_provider_id
from guards.kube.capi.teardown import read_teardown
from guards.kube.capi.templates import parse_reference
from guards.shared.messages.remedies import Remedy, Risk
from tests.support.core.builders import after
from tests.support.gate.polls import make_poll

INFRASTRUCTURE, TERMINATE, DRAIN = "WaitingForInfrastructureDeletion", "WaitingForPreTerminateHook", "DrainingNode"
PRE_DRAIN = "pre-drain.delete.hook.machine.cluster.x-k8s.io"
PRE_TERMINATE = "pre-terminate.delete.hook.machine.cluster.x-k8s.io"
REASONS = [
    "WaitingForPreDrainHook", DRAIN, "WaitingForVolumeDetach", TERMINATE, INFRASTRUCTURE,
    "WaitingForBootstrapDeletion", "DeletingNode", "DeletionCompleted", "InternalError", "",
]  # fmt: skip
TALOS = {"cp_pool": {"provider": "talos"}}


def deleting(
    name: str, reason: str, *hooks: str, seconds=1800, kind="MetalMachine", provider_id="sidero://s-1", **options
) -> Poll:
    item = {
        "metadata": {"annotations": dict.fromkeys(hooks, "")},
        "spec": {
            "providerID": provider_id,
            "infrastructureRef": {"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": kind, "name": "infra-1"},
            "bootstrap": {"configRef": {"apiGroup": "bootstrap.cluster.x-k8s.io", "kind": "TalosConfig", "name": "c"}},
        },
        "status": {"conditions": [{"type": "Deleting", "status": "True", "reason": reason}] if reason else []},
    }
    if drained := options.pop("drained", None):
        starts = {"nodeDrainStartTime": after(-seconds), "waitForNodeVolumeDetachStartTime": after(-drained)}
        item["status"]["deletion"] = {key: f"{at:%FT%TZ}" for key, at in starts.items()}
    facts = {
        "deleting_since": after(-seconds),
        "infrastructure_ref": parse_reference(item, "spec", "infrastructureRef"),
        "provider_id": read_provider_id(item),
        "teardown": read_teardown(item, get_condition(item, CONDITIONS_PATH["v1beta2"], "Deleting")),
    }
    poll = make_poll(**options)
    machines = tuple(replace(m, **facts) if m.name == name else m for m in poll.snapshot.machines)
    return replace(poll, snapshot=replace(poll.snapshot, machines=machines))


def finding(poll: Poll) -> Finding:
    (found,) = find_stuck_deletions(poll)
    return found


def forcing(poll: Poll) -> list[Remedy]:
    return [each for each in finding(poll).remedies if each.loss is not Risk.NOTHING]


@pytest.mark.parametrize(
    ("seconds", "options", "stuck"),
    [
        (1799, {}, False),
        (1800, {}, True),
        (299, {"workersTimeout": "5m"}, False),
        (300, {"workersTimeout": "5m"}, True),
    ],
)
def test_deletion_is_stuck_after_stuck_after_or_a_shorter_timeout(seconds, options, stuck):
    poll = deleting("w-1", INFRASTRUCTURE, seconds=seconds, **options)
    assert [(each.rule, each.machine) for each in find_stuck_deletions(poll)] == [("stuck-deletion", "w-1")] * stuck
    assert any("finalizers" in each.command for each in suggest_remedies(poll)) is stuck


@pytest.mark.parametrize(
    ("reason", "named", "ending", "loss"),
    [
        (
            DRAIN,
            "drain",
            "machines.cluster.x-k8s.io w-1 machine.cluster.x-k8s.io/exclude-node-draining=true",
            Risk.DATA,
        ),
        ("WaitingForVolumeDetach", "volumes", "/exclude-wait-for-node-volume-detach=true", Risk.DATA),
        (
            "WaitingForPreDrainHook",
            f"{PRE_DRAIN}/a",
            f"annotate machines.cluster.x-k8s.io w-1 {PRE_DRAIN}/a-",
            Risk.DATA,
        ),
        (TERMINATE, f"{PRE_TERMINATE}/b", f"annotate machines.cluster.x-k8s.io w-1 {PRE_TERMINATE}/b-", Risk.DATA),
        (INFRASTRUCTURE, "MetalMachine infra-1", "metalmachine.infrastructure.cluster.x-k8s.io infra-1", Risk.DATA),
        ("WaitingForBootstrapDeletion", "TalosConfig c", "talosconfig.bootstrap.cluster.x-k8s.io c", Risk.SAFEGUARDS),
    ],
)
def test_each_stage_names_what_blocks_it_and_offers_to_skip_only_that(reason, named, ending, loss):
    poll = deleting("w-1", reason, f"{PRE_DRAIN}/a", f"{PRE_TERMINATE}/b")
    (force,) = forcing(poll)
    assert named in finding(poll).text
    assert ending in force.command
    assert force.loss == loss
    assert finding(poll).remedies[0].loss is Risk.NOTHING


def test_node_that_cannot_be_deleted_gets_no_command_that_could_reach_the_wrong_cluster():
    found = finding(deleting("w-1", "DeletingNode"))
    assert "Node" in found.text
    assert not any(" delete " in command for each in found.remedies for command in each.commands)


@pytest.mark.parametrize("reason", REASONS)
@pytest.mark.parametrize("hook", ["kcp-cleanup", "tcp-cleanup", "rke2-cleanup", "leave-etcd"])
def test_no_stage_offers_to_remove_an_etcd_hook_or_the_machines_finalizer(reason, hook):
    found = finding(deleting("cp-1", reason, f"{PRE_TERMINATE}/{hook}"))
    printed = [command for each in found.remedies for command in each.commands]
    assert printed
    assert not any(hook in each or " patch machine" in each for each in printed)


@pytest.mark.parametrize(("options", "offered"), [({}, True), ({"cp_pool": None}, False)])
def test_another_hook_of_a_control_plane_is_offered_only_if_its_etcd_hook_is_known(options, offered):
    poll = deleting("cp-1", TERMINATE, f"{PRE_TERMINATE}/kcp-cleanup", f"{PRE_TERMINATE}/backup", **options)
    expected = [(f"{PRE_TERMINATE}/backup-", Risk.QUORUM)] * offered
    assert [(each.command.split()[-1], each.loss) for each in forcing(poll)] == expected


@pytest.mark.parametrize(
    ("kind", "provider_id", "retire"),
    [
        (
            "MetalMachine", "sidero://s-1",
            'patch server.metal.sidero.dev s-1 --type merge -p {"spec":{"accepted":false}}',
        ),
        (
            "Metal3Machine", "metal3://hosts/h-1/infra-1",
            "-n hosts patch baremetalhost.metal3.io h-1 --type merge -p "
            '{"metadata":{"annotations":{"baremetalhost.metal3.io/paused":"lost"},"ownerReferences":null}}',
        ),
        ("Metal3Machine", "metal3://0b9e-uid", ""),
        ("MetalMachine", "sidero://--all", ""),
        ("MetalMachine", "sidero://a; rm b", ""),
        ("MetalMachine", "", ""),
        ("TinkerbellMachine", "tinkerbell://hosts/h-1", ""),
    ],
)  # fmt: skip
def test_finalizer_comes_only_after_the_host_has_left_etcd_is_retired_and_is_off(kind, provider_id, retire):
    (force,) = forcing(deleting("cp-1", INFRASTRUCTURE, kind=kind, provider_id=provider_id, **TALOS))
    _data, etcd, retiring, power = force.first
    assert force.loss == Risk.QUORUM
    assert etcd.command.endswith("etcd members")
    assert "power" in power.text
    assert " ".join(shlex.split(retiring.command)[1:]) == retire
    assert shlex.split(force.command)[4:] == [
        f"{kind.lower()}.infrastructure.cluster.x-k8s.io", "infra-1",
        "--type", "merge", "-p", '{"metadata":{"finalizers":null}}',
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("kind", "provider_id"),
    [
        ("Metal3Machine", "metal3://hosts/h-1/infra-1"),
        ("Metal3Machine", "metal3://0b9e-uid"),
        ("HetznerBareMetalMachine", "hcloud://bm-123"),
    ],
)
def test_host_loses_its_owner_before_the_garbage_collector_could_delete_it(kind, provider_id):
    (force,) = forcing(deleting("w-1", INFRASTRUCTURE, kind=kind, provider_id=provider_id))
    assert any("ownerReferences" in (step.command or step.text) for step in force.first)


def test_etcd_of_a_kubeadm_control_plane_is_checked_without_talosctl():
    (force,) = forcing(deleting("cp-1", INFRASTRUCTURE, cp_pool={"provider": "kubeadm"}))
    assert "etcd" in force.first[1].text
    assert force.first[1].command == ""


def test_host_of_the_last_control_plane_machine_is_not_given_up():
    assert forcing(deleting("cp-1", INFRASTRUCTURE, cp="new")) == []


@pytest.mark.parametrize("reason", [DRAIN, INFRASTRUCTURE])
def test_deletion_that_is_only_paused_is_not_forced(reason):
    poll = deleting("w-1", reason, cluster={"paused": True})
    assert forcing(poll) == []
    assert "paused" in finding(poll).text


@pytest.mark.parametrize(("drained", "offered"), [(899, False), (900, True)])
def test_wipe_that_has_only_just_begun_after_a_long_drain_is_not_forced(drained, offered):
    assert bool(forcing(deleting("w-1", INFRASTRUCTURE, seconds=7200, drained=drained))) is offered
