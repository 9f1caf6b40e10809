"""A `storage` entry that contradicts the infrastructure, or the ways in which a machine can be removed."""

from dataclasses import replace

import pytest

from guards.core.advice.reports.storage_setup import upcoming_storage_failures
from guards.core.advice.reports.unchecked import WARNING_KEY, unchecked_preconditions
from guards.core.gate.preconditions.volumes import find_wipe_blockers
from guards.core.model import MachineHealthCheck
from guards.core.poll import Poll
from guards.kube.errors import Forbidden
from guards.probes.prober import Prober
from guards.shared.preconditions import Probe
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from guards.storage.contradictions import RemovalCircumstances, find_contradictions
from guards.storage.copies import StorageReport
from tests.support.core.builders import NOON
from tests.support.gate.polls import OLD, make_poll, record
from tests.support.probes.workers import Stored, stored
from tests.support.storage.cloudnativepg import KEPT

UNREADABLE = "unreadable"


class WithoutHosts(Stored):
    def list(self, kind, *arguments):
        if kind.name == "BareMetalHost":
            raise Forbidden("baremetalhosts is forbidden")
        return super().list(kind, *arguments)


ON_KUBEADM = {"on": "cp-1", "cp": OLD, "cp_pool": {"provider": "kubeadm"}}


@pytest.fixture
def probed(monkeypatch):
    """Return a function that evaluates an entry whose system has data on one machine."""

    def probed(entry=KEPT, kind="MetalMachine", *, on="w-2", modes=("", ""), health_checks=(), **state) -> Poll:
        monkeypatch.setattr(
            "guards.probes.last_copies.read_storage_reports",
            lambda _: [StorageReport(data_node_names=frozenset({f"node-{on}"}))],
        )
        poll = make_poll(**{"w": OLD, "preconditions": "storage", "storage": encode_storage([entry])} | state)
        objects = []
        for machine in poll.snapshot.machines:
            of_machine, of_host = modes if machine.name == on else ("metadata", "metadata")
            reference = {"kind": kind, "name": f"infra-{machine.name}"}
            objects += [
                stored("Machine", machine.name, spec={"infrastructureRef": reference}),
                stored(kind, reference["name"], spec={"automatedCleaningMode": of_machine}),
                stored("BareMetalHost", machine.uid, spec={"automatedCleaningMode": of_host, "consumerRef": reference}),
            ]
        cluster = WithoutHosts(objects) if UNREADABLE in modes else Stored(objects)
        snapshot = replace(poll.snapshot, machine_health_checks=health_checks)
        return replace(poll, snapshot=Prober(cluster, poll.parameters, [Probe.STORAGE]).with_results(snapshot))

    return probed


def held(poll: Poll) -> list[str]:
    outcomes = []
    for pool in poll.snapshot.pools:
        outcomes += find_wipe_blockers(poll, pool, poll.snapshot.machines_in_pool(pool))
    return [f"{outcome.machine_name} {outcome.rule}/{outcome.object_name}" for outcome in outcomes]


def warnings(poll: Poll) -> list[str]:
    names = [
        outcome.object_name
        for outcome in poll.snapshot.probe_results.outcomes_by_probe[Probe.STORAGE]
        if outcome.is_warning
    ]
    assert len([finding for finding in unchecked_preconditions(poll) if finding.key == WARNING_KEY]) == len(names)
    return names


@pytest.mark.parametrize("system", StorageKind)
def test_kept_disks_under_sidero_hold_the_machine_with_data_until_waived(probed, system):
    kept, waiver = StorageEntry(system, Disks.KEPT), f"storage-setup/{system}/kept"
    assert held(probed(kept)) == [f"w-2 {waiver}"]
    assert held(probed(kept, waive=waiver)) == []
    assert held(probed(kept, "TinkerbellMachine")) == []
    assert held(probed(StorageEntry(system, Disks.WIPED))) == []


def test_hold_is_announced_unless_it_is_due_or_a_rebuild_may_end_it(probed):
    assert [finding.key for finding in upcoming_storage_failures(probed())] == ["storage-setup/cloudnativepg/kept"]
    assert upcoming_storage_failures(probed(on="w-1")) == []
    assert (
        upcoming_storage_failures(probed(w="old old new", records=[record("w", "w-3", removal_started_at=NOON)])) == []
    )


@pytest.mark.parametrize(
    ("of_machine", "of_host", "is_cleaned"),
    [
        ("", "", True),
        ("", "disabled", False),
        ("", UNREADABLE, True),
        ("disabled", UNREADABLE, False),
        ("disabled", "metadata", True),
        ("metadata", "disabled", True),
    ],
)
def test_metal3_cleans_unless_that_is_known_to_be_disabled(probed, of_machine, of_host, is_cleaned):
    assert bool(held(probed(KEPT, "Metal3Machine", modes=(of_machine, of_host)))) is is_cleaned
    wiped = probed(StorageEntry(StorageKind.ROOK, Disks.WIPED), "Metal3Machine", modes=(of_machine, of_host))
    assert (held(wiped), warnings(wiped)) == ([], [] if is_cleaned else ["rook/wiped"])


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({}, []),
        ({"max_remediations": 2, "remediate": "reboot-delete"}, ["remediation"]),
        ({"max_remediations": 2, "remediate": "reboot-delete", "cp": OLD}, ["remediation"]),
        ({"max_remediations": 2, "remediate": "reboot"}, []),
        ({"health_checks": (MachineHealthCheck("all", None, ("w-1", "w-2")),)}, []),
        ({**ON_KUBEADM, "health_checks": (MachineHealthCheck("all", None, ("cp-1",)),)}, ["health-check/all"]),
        ({**ON_KUBEADM, "health_checks": (MachineHealthCheck("stateless", None, ("cp-2",)),)}, []),
        ({"on": "cp-1", "cp": OLD, "cp_pool": {"provider": "talos"}}, []),  # the run drains that Node
        (ON_KUBEADM, []),
    ],
)
def test_removal_that_skips_a_safeguard_warns_once_and_holds_nothing(probed, state, expected):
    poll = probed(replace(KEPT, disks=Disks.WIPED), **state)
    assert (held(poll), warnings(poll)) == ([], expected)


def test_each_way_to_delete_a_machine_without_a_permit_has_a_remedy():
    circumstances = RemovalCircumstances(remediation_may_delete=True, machine_health_check_names=("workers",))
    warnings = find_contradictions(StorageEntry(StorageKind.ROOK, Disks.WIPED), circumstances)
    assert [len(warning.remedies) for warning in warnings] == [1, 1]


def test_remedies_are_to_correct_the_entry_or_to_disable_the_cleaning(probed):
    poll = probed(KEPT, "Metal3Machine", modes=("metadata", "metadata"))
    (outcome,) = [
        outcome for outcome in poll.snapshot.probe_results.outcomes_by_probe[Probe.STORAGE] if outcome.machine_name
    ]
    correct_entry, disable_cleaning = outcome.remedies
    assert "set disks: wiped" in correct_entry.text
    assert "automatedCleaningMode: disabled" in disable_cleaning.text
