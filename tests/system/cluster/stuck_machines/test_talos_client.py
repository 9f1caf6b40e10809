"""Tests that our Talos client and the real talosctl get the same results from the same talos-lab machines."""

import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from guards.core.evidence import EtcdMemberInfo, FailedQuery, NoAnswerReason, TalosAnswer, TalosTarget
from guards.parameters import RebootMode
from guards.talos.ports import NotConnected, RequestRejected
from tests.support.talos import pki
from tests.system.cluster.stuck_machines.remediating import annotate
from tests.system.cluster.support.callers import OPERATOR, Caller, Lab, target
from tests.system.cluster.support.credentials import authority, talosconfig
from tests.system.cluster.support.labs import labs
from tests.system.cluster.support.management import Management, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

NAME = "asked"
LAB = (("talos", NAME),)
"""The Talos workload cluster of this test module, as (kind, name).

It is created on its own, because Talos clusters that boot at the same time starve each other.
"""
ADMIN, READER, BACKUP = "os:admin", "os:reader", "os:etcd:backup"
HOUR = timedelta(hours=1)
READ_BOOT_ID = ("read", "/proc/sys/kernel/random/boot_id")


@pytest.fixture(scope="module")
def lab(management: Management, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with labs(management, *LAB):
        found = management.list("machines", labels=f"cluster.x-k8s.io/cluster-name={NAME}")
        targets = sorted(map(target, found), key=lambda each: not each.is_control_plane)
        yield Lab(management, NAME, tmp_path_factory.mktemp("talosconfigs"), tuple(targets))


@pytest.fixture(scope="module")
def operator(lab: Lab) -> Caller:
    return lab.as_(OPERATOR)


# Queries


def test_client_and_talosctl_report_the_same_state_for_every_machine(lab: Lab, operator: Caller) -> None:
    found = operator.client().ask(lab.machines)
    assert len(found.machines) == 6
    for machine in lab.machines:
        answer = found.machines[machine.uid]
        assert isinstance(answer, TalosAnswer), answer
        told = json.loads(operator.told(machine, "version", "--json"))
        assert told["metadata"]["hostname"] == answer.address == machine.addresses[0]
        assert told["version"]["tag"] == answer.version
        assert answer.hostname == machine.node_name
        assert answer.boot_time == seconds(lab.notes(machine)["boot-time"])
        assert answer.stage == operator.stage(machine) == "running"


def test_client_and_talosctl_report_the_same_etcd_members_and_status(lab: Lab, operator: Caller) -> None:
    for machine in lab.control_plane:
        view = operator.view(machine)
        members = operator.table(machine, "etcd", "members")
        told = [
            EtcdMemberInfo(int(row["ID"], 16), row["HOSTNAME"], row["LEARNER"] == "true", (row["PEER URLS"],))
            for row in members
        ]
        assert view.members == tuple(sorted(told, key=lambda each: each.id))
        assert {each.hostname for each in view.members} == {each.node_name for each in lab.control_plane}
        (status,) = operator.table(machine, "etcd", "status")
        assert (view.member_id, view.leader_id) == (int(status["MEMBER"], 16), int(status["LEADER"], 16))
        assert (view.is_learner, view.errors) == (status["LEARNER"] == "true", ())
        assert next(each.hostname for each in view.members if each.id == view.member_id) == machine.node_name


def test_client_and_talosctl_report_the_same_etcd_alarms(lab: Lab, operator: Caller) -> None:
    asked, ill = lab.control_plane[:2]

    def alarms() -> tuple[str, ...]:
        return operator.view(asked).alarms

    assert (alarms(), operator.table(asked, "etcd", "alarm", "list")) == ((), [])
    with lab.marked(ill, etcd="alarm"):
        wait_for("the alarm", alarms, 30)
        (row,) = operator.table(asked, "etcd", "alarm", "list")
        assert alarms() == (f"{row['ALARM']} of member {int(row['MEMBER'], 16):x}",)
        assert alarms() == (f"NOSPACE of member {operator.view(ill).member_id:x}",)
    wait_for("the end of the alarm", lambda: not alarms(), 30)


def test_client_and_talosctl_report_the_same_etcd_learner(lab: Lab, operator: Caller) -> None:
    machine = lab.control_plane[2]
    with lab.marked(machine, etcd="learner"):
        wait_for("the learner", lambda: operator.view(machine).is_learner, 30)
        (status,) = operator.table(machine, "etcd", "status")
        assert status["LEARNER"] == "true"
        rows = operator.table(lab.control_plane[0], "etcd", "members")
        learners = [each.hostname for each in operator.view(lab.control_plane[0]).members if each.is_learner]
        assert learners == [row["HOSTNAME"] for row in rows if row["LEARNER"] == "true"] == [machine.node_name]


def test_etcd_query_on_a_worker_fails_as_unimplemented(lab: Lab, operator: Caller) -> None:
    operator.fails(lab.worker, "etcd", "status", told="etcd is only available on control plane nodes")
    as_control_plane = TalosTarget(
        "uid", lab.worker.name, lab.worker.node_name, lab.worker.addresses, is_control_plane=True
    )
    found = operator.client().ask([as_control_plane]).etcd["uid"]
    assert isinstance(found, FailedQuery)
    assert found.reason == NoAnswerReason.BROKEN
    assert "UNIMPLEMENTED" in found.message


# A reboot


@pytest.mark.parametrize("mode", list(RebootMode))
def test_our_talos_client_reboots_a_machine_in_the_same_mode_as_talosctl(
    lab: Lab, operator: Caller, mode: RebootMode
) -> None:
    admin = lab.as_(ADMIN)
    ours, theirs = lab.machines[4:]
    with lab.marked(ours, **{"reboot-seconds": "1"}), lab.marked(theirs, **{"reboot-seconds": "1"}):
        before, answer = [lab.notes(each) for each in (ours, theirs)], operator.itself(ours)
        operator.reboot(answer, mode)
        operator.told(theirs, "reboot", "--mode", mode, "--wait=false")
        boots = []
        for machine, was in zip((ours, theirs), before, strict=True):
            now = back(lab, operator, machine, was["boot-id"])
            boots.append(now["boot-time"])
            assert (now["reboot-mode"], int(now["reboots"])) == (mode.upper(), int(was["reboots"]) + 1)
            assert operator.itself(machine).boot_time == seconds(now["boot-time"])
            assert admin.told(machine, *READ_BOOT_ID).strip() == now["boot-id"]
        again = operator.itself(ours)
        assert again.boot_time > answer.boot_time
        seen = f"{ours.node_name}, booted at {again.boot_time}, answers here now, expected {ours.node_name}, booted at "
        with pytest.raises(NotConnected, match=f"{seen}{answer.boot_time}"):
            operator.reboot(answer, mode)
        assert lab.notes(ours)["boot-time"] == boots[0], "that boot was meant, not this one"


def back(lab: Lab, caller: Caller, machine: TalosTarget, boot: str) -> dict[str, str]:
    """Wait until the machine has rebooted and responds, and return the annotations that the fake Talos provider set on
    it.
    """
    wait_for(f"another boot of {machine.name}", lambda: lab.notes(machine)["boot-id"] != boot)
    wait_for(f"{machine.name} to answer", lambda: isinstance(caller.answer(machine), TalosAnswer), 30)
    return lab.notes(machine)


def seconds(instant: str) -> float:
    return datetime.fromisoformat(instant).timestamp()


def test_machine_stuck_in_boot_reports_stage_booting(lab: Lab, operator: Caller) -> None:
    with lab.marked(lab.worker, boot="stuck", **{"reboot-seconds": "1"}):
        boot = lab.notes(lab.worker)["boot-id"]
        operator.reboot(operator.itself(lab.worker), RebootMode.POWERCYCLE)
        back(lab, operator, lab.worker, boot)
        assert operator.itself(lab.worker).stage == "booting"
    wait_for("the end of the boot", lambda: operator.itself(lab.worker).stage == "running", 30)


# Machines that do not respond


def test_machine_whose_talos_apid_is_down_is_reported_as_unreachable(lab: Lab, operator: Caller) -> None:
    answer = operator.itself(lab.worker)
    with lab.marked(lab.worker, apid="down"):
        operator.is_silent(lab.worker, NoAnswerReason.UNREACHABLE, ": connect: Connection refused, expected an answer")
        operator.fails(lab.worker, "version", told="connection refused")
        with pytest.raises(NotConnected, match="Connection refused"):
            operator.reboot(answer, RebootMode.POWERCYCLE)


def test_slow_apid_times_out_but_a_short_delay_is_tolerated(lab: Lab, operator: Caller) -> None:
    with lab.marked(lab.worker, apid="slow=10s"):
        told = ": Hostname: no complete response within 4 s, expected an answer of the Talos API"
        wait_for("no answer in time", lambda: told in str(operator.answer(lab.worker)), 30)
        annotate(lab.management, lab.worker.name, apid="slow=500ms")
        wait_for("an answer that takes its time", lambda: isinstance(operator.answer(lab.worker), TalosAnswer), 30)


def test_client_recognises_a_machine_in_talos_maintenance_mode_by_its_certificate(lab: Lab, operator: Caller) -> None:
    answer = operator.itself(lab.worker)
    with lab.marked(lab.worker, apid="maintenance"):
        told = ": TLS handshake: maintenance mode: it has a certificate of its own and asks for none"
        operator.is_silent(lab.worker, NoAnswerReason.UNKNOWN_AUTHORITY, told)
        operator.fails(lab.worker, "version", told="certificate signed by unknown authority")
        with pytest.raises(NotConnected, match=": TLS handshake: its certificate: "):
            operator.reboot(answer, RebootMode.POWERCYCLE)


# Roles and credentials


def test_talos_client_with_the_reader_role_can_query_machines_but_not_reboot_them(lab: Lab) -> None:
    reader = lab.as_(READER)
    answer = reader.itself(lab.worker)
    assert len(reader.view(lab.control_plane[0]).members) == 3
    with pytest.raises(RequestRejected, match=r"not rebooted: .*: Reboot: not authorized \(PERMISSION_DENIED\)"):
        reader.reboot(answer, RebootMode.POWERCYCLE)
    reader.fails(lab.worker, "reboot", "--wait=false", told="not authorized")
    again = replace(reader.itself(lab.worker), uptime=answer.uptime)
    assert again == answer, "the same boot, and still in stage running"


def test_talos_operator_role_is_not_authorized_to_read_a_machines_boot_id(lab: Lab, operator: Caller) -> None:
    """Boots are identified by their time because the boot ID, which talosctl uses, needs os:admin."""
    operator.fails(lab.worker, *READ_BOOT_ID, told="not authorized")
    admin = lab.as_(ADMIN)
    assert admin.told(lab.worker, *READ_BOOT_ID).strip() == lab.notes(lab.worker)["boot-id"]
    told = admin.itself(lab.worker)
    assert told == replace(operator.itself(lab.worker), uptime=told.uptime), "asked a moment later"


def test_query_with_a_credential_that_has_only_the_etcd_backup_role_is_denied(lab: Lab) -> None:
    backup = lab.as_(BACKUP)
    backup.is_silent(lab.worker, NoAnswerReason.DENIED, "Hostname: not authorized (PERMISSION_DENIED)")
    backup.fails(lab.worker, "version", told="not authorized")


def test_a_certificate_that_has_expired_is_not_used(lab: Lab) -> None:
    late = lab.caller(talosconfig(lab.management, NAME, lifetime=-HOUR))
    late.is_silent(lab.worker, NoAnswerReason.NOT_ASKED, "its client certificate is valid from")


def test_client_reports_access_denied_if_its_certificate_has_expired_by_the_machines_clock(lab: Lab) -> None:
    """The client's clock is behind, so it considers the certificate valid and sends it."""
    late = lab.caller(talosconfig(lab.management, NAME, lifetime=-HOUR))
    found = late.client(behind=2 * HOUR).ask([lab.worker]).machines[lab.worker.uid]
    assert isinstance(found, FailedQuery)
    assert found.reason is NoAnswerReason.DENIED
    assert "our client certificate is refused: by the machine's clock it is not valid now" in found.message


def test_talosconfig_of_another_cluster_is_reported_as_a_cluster_mismatch(lab: Lab) -> None:
    other = lab.caller(pki.talosconfig(pki.Authority(), OPERATOR))
    told = "a machine of another cluster, or our talosconfig is another cluster's"
    other.is_silent(lab.worker, NoAnswerReason.FOREIGN, told)
    other.fails(lab.worker, "version", told="certificate signed by unknown authority")


def test_client_certificate_of_another_cluster_is_reported_as_denied(lab: Lab) -> None:
    """The talosconfig has the correct CA, but its client certificate was issued by another one."""
    stolen = pki.Authority().client([OPERATOR])
    mixed = lab.caller(pki.talosconfig(authority(lab.management, NAME), client=stolen))
    told = "our client certificate is refused: it was not issued by this cluster's Talos authority"
    mixed.is_silent(lab.worker, NoAnswerReason.DENIED, told)
