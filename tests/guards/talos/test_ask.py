"""Querying healthy machines over the Talos API, and determining which machine is behind an address."""

from datetime import timedelta

import pytest
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason, TalosAnswer, is_same_host
from guards.talos import talos_pb2 as talos
from tests.guards.talos.conftest import Lab, target
from tests.support.talos import apid
from tests.support.talos.apid import machine_status, peer
from tests.support.talos.pki import NOW, talosconfig

UP_FOR = timedelta(hours=1)
MEMBERS = tuple(EtcdMemberInfo(number, name, False, (peer(name),)) for number, name in apid.MEMBERS)


@pytest.mark.thorough
def test_talos_query_returns_each_machines_hostname_and_version_and_each_etcd_members_status(
    lab: Lab,
) -> None:
    lab.machine("cp-1", "127.0.0.1")
    lab.machine("cp-2", "127.0.0.2", member=0xC2)
    worker = lab.machine("worker-1", "127.0.0.3")
    wanted = [target("cp-1", "127.0.0.1"), target("cp-2", "127.0.0.2")]
    found = lab.client().ask([*wanted, target("worker-1", "127.0.0.3", control_plane=False)])
    assert found.begun_at == NOW
    assert found.machines == {
        "uid-cp-1": TalosAnswer("127.0.0.1", "cp-1", "v1.13.9", 1_800_000_000, UP_FOR, "running"),
        "uid-cp-2": TalosAnswer("127.0.0.2", "cp-2", "v1.13.9", 1_800_000_000, UP_FOR, "running"),
        "uid-worker-1": TalosAnswer("127.0.0.3", "worker-1", "v1.13.9", 1_800_000_000, UP_FOR, "running"),
    }
    assert found.etcd == {
        "uid-cp-1": EtcdView(0xC1, 0xC1, False, (), (), MEMBERS),
        "uid-cp-2": EtcdView(0xC2, 0xC1, False, (), (), MEMBERS),
    }
    assert [name for name, _ in worker.seen] == ["Hostname", "Version", "SystemStat", "Get"], "no etcd on a worker"


@pytest.mark.thorough
def test_etcd_member_list_request_asks_for_the_machines_own_local_view(lab: Lab) -> None:
    machine = lab.machine("cp-1", "127.0.0.1")
    lab.client().ask([target("cp-1", "127.0.0.1")])
    assert [request.query_local for name, request in machine.seen if name == "EtcdMemberList"] == [True]


@pytest.mark.thorough
def test_query_result_includes_etcd_errors_alarms_and_learners(lab: Lab) -> None:
    machine = lab.machine("cp-1", "127.0.0.1")
    status = talos.EtcdMemberStatus(member_id=0xC1, leader=0, is_learner=True, errors=["etcdserver: no leader"])
    alarms = [talos.EtcdMemberAlarm(member_id=0xC2, alarm=alarm) for alarm in (1, 2, 0, 9)]
    rows = [talos.EtcdMember(id=0xC2, is_learner=True), talos.EtcdMember(id=0xC1, hostname="cp-1")]
    machine.answers |= {
        "EtcdStatus": talos.EtcdStatusResponse(messages=[talos.EtcdStatus(member_status=status)]),
        "EtcdAlarmList": talos.EtcdAlarmListResponse(messages=[talos.EtcdAlarm(member_alarms=alarms)]),
        "EtcdMemberList": talos.EtcdMemberListResponse(messages=[talos.EtcdMembers(members=rows)]),
    }
    view = lab.client().ask([target("cp-1", "127.0.0.1")]).etcd["uid-cp-1"]
    told = ("NOSPACE of member c2", "CORRUPT of member c2", "NONE of member c2", "alarm 9 of member c2")
    members = (EtcdMemberInfo(0xC1, "cp-1", False, ()), EtcdMemberInfo(0xC2, "", True, ()))
    assert view == EtcdView(0xC1, 0, True, ("etcdserver: no leader",), told, members)


@pytest.mark.thorough
def test_long_strings_from_a_machine_are_truncated(lab: Lab) -> None:
    """Strings from a machine are truncated because they are untrusted and appear in messages and in the Argo UI."""
    machine = lab.machine("cp-1", "127.0.0.1")
    status = talos.EtcdMemberStatus(member_id=1, errors=["e" * 201, "e" * 200])
    rows = [talos.EtcdMember(id=1, hostname="h" * 254, peer_urls=["u" * 301, "u" * 300])]
    machine.answers |= {
        "Hostname": talos.HostnameResponse(messages=[talos.Hostname(hostname="h" * 254)]),
        "Version": talos.VersionResponse(messages=[talos.Version(version=talos.VersionInfo(tag="v" * 61))]),
        "EtcdStatus": talos.EtcdStatusResponse(messages=[talos.EtcdStatus(member_status=status)]),
        "EtcdMemberList": talos.EtcdMemberListResponse(messages=[talos.EtcdMembers(members=rows)]),
    }
    found = lab.client().ask([target("", "127.0.0.1")])
    answer, view = found.machines["uid-"], found.etcd["uid-"]
    assert isinstance(answer, TalosAnswer)
    assert isinstance(view, EtcdView)
    hostname = "h" * 252 + "…"
    assert (answer.hostname, answer.version) == (hostname, "v" * 59 + "…")
    assert view.errors == ("e" * 199 + "…", "e" * 200)
    assert view.members == (EtcdMemberInfo(1, hostname, False, ("u" * 299 + "…", "u" * 300)),)


STAGES = "unknown booting installing maintenance running rebooting shutting-down resetting upgrading unknown"


@pytest.mark.thorough
@pytest.mark.parametrize(("number", "stage"), list(enumerate(STAGES.split())))
def test_stage_numbers_map_to_talos_stage_names(lab: Lab, number: int, stage: str) -> None:
    lab.machine("worker-1", "127.0.0.1").answers["Get"] = machine_status(number, ready=True)
    answer = lab.client().ask([target("worker-1", "127.0.0.1", control_plane=False)]).machines["uid-worker-1"]
    assert isinstance(answer, TalosAnswer)
    assert answer.stage == stage.replace("-", " ")
    assert answer.ready is (stage == "running"), "in any other stage its word counts for nothing"


@pytest.mark.thorough
def test_failed_etcd_query_does_not_discard_the_machines_other_answers(lab: Lab) -> None:
    lab.machine("cp-1", "127.0.0.1").answers["EtcdMemberList"] = GRPCError(Status.UNAVAILABLE, "etcdserver: no leader")
    found = lab.client().ask([target("cp-1", "127.0.0.1")])
    assert isinstance(found.machines["uid-cp-1"], TalosAnswer)
    text = "127.0.0.1: EtcdMemberList: etcdserver: no leader (UNAVAILABLE), expected an answer of the Talos API"
    assert found.etcd["uid-cp-1"] == FailedQuery(NoAnswerReason.UNREACHABLE, text)


# Which machine is behind an address


@pytest.mark.thorough
def test_client_tries_a_machines_next_address_if_a_different_machine_answers_at_the_first(lab: Lab) -> None:
    holder = lab.machine("cp-2", "127.0.0.2", "127.0.0.9", member=0xC2)  # .9 is virtual, and cp-2 has it now
    lab.machine("cp-1", "127.0.0.1")
    found = lab.client().ask([target("cp-1", "127.0.0.9", "127.0.0.1"), target("cp-2", "127.0.0.9")])
    assert {uid: (m.hostname, m.address) for uid, m in found.machines.items() if isinstance(m, TalosAnswer)} == {
        "uid-cp-1": ("cp-1", "127.0.0.1"),
        "uid-cp-2": ("cp-2", "127.0.0.9"),
    }
    assert {uid: view.member_id for uid, view in found.etcd.items() if isinstance(view, EtcdView)} == {
        "uid-cp-1": 0xC1,
        "uid-cp-2": 0xC2,
    }
    assert [name for name, _ in holder.seen].count("EtcdStatus") == 1, "a stranger is not asked about etcd"


@pytest.mark.thorough
def test_etcd_status_is_discarded_if_a_different_machine_answers_at_all_of_the_targets_addresses(lab: Lab) -> None:
    lab.machine("cp-2", "127.0.0.2", "127.0.0.9", member=0xC2)
    found = lab.client().ask([target("cp-1", "127.0.0.9", "127.0.0.2")])
    answer = found.machines["uid-cp-1"]
    assert isinstance(answer, TalosAnswer)
    assert (answer.address, answer.hostname) == ("127.0.0.9", "cp-2")
    text = "127.0.0.9: cp-2 answers here, expected cp-1"
    assert found.etcd["uid-cp-1"] == FailedQuery(NoAnswerReason.BROKEN, text)


@pytest.mark.thorough
def test_machine_counts_as_unreachable_if_a_different_machine_answers_at_one_of_its_addresses(lab: Lab) -> None:
    lab.machine("cp-2", "127.0.0.9", member=0xC2)
    found = lab.client().ask([target("cp-1", "127.0.0.9", "127.0.0.1")])
    for answer in (found.machines["uid-cp-1"], found.etcd["uid-cp-1"]):
        assert isinstance(answer, FailedQuery)
        assert answer.reason is NoAnswerReason.UNREACHABLE
        assert answer.message.startswith("127.0.0.1: connect: ")


@pytest.mark.thorough
def test_answer_from_another_machines_hostname_is_not_attributed_to_a_machine_without_a_node(lab: Lab) -> None:
    lab.machine("cp-2", "127.0.0.9", member=0xC2)
    lab.machine("cp-3", "127.0.0.3", member=0xC3)
    found = lab.client().ask([target("", "127.0.0.9", "127.0.0.3"), target("cp-2", "127.0.0.9")])
    answer, view = found.machines["uid-"], found.etcd["uid-"]
    assert isinstance(answer, TalosAnswer)
    assert isinstance(view, EtcdView)
    assert (answer.hostname, view.member_id) == ("cp-3", 0xC3)


@pytest.mark.parametrize(
    ("hostname", "node", "same"),
    [
        ("cp-1", "cp-1", True),
        ("CP-1", "cp-1", True),
        ("cp-1", "cp-1.home.lan", True),
        ("cp-1.home.lan", "cp-1", True),
        ("Rack1_Node3", "rack1-node3", True),
        ("rack1_node3.home.lan", "rack1-node3", True),
        ("_nöde 3-", "nde3", True),
        ("rack1_node3", "rack1node3", False),
        ("_", "-", False),
        ("cp-1", "cp-10", False),
        ("cp-1", "cp-10.home.lan", False),
        ("cp-1.home.lan", "cp-1.other.lan", False),
    ],
)
def test_host_name_matches_node_name_after_normalizing_case_domain_and_characters(
    hostname: str, node: str, same: bool
) -> None:
    assert is_same_host(hostname, node) is same


# Missing addresses, credentials or targets


@pytest.mark.parametrize(("addresses", "seen"), [((), "none"), (("cp-1.home.lan",), "cp-1.home.lan")])
def test_machine_without_an_ip_address_is_not_queried(lab: Lab, addresses: tuple[str, ...], seen: str) -> None:
    found = lab.client().ask([target("cp-1", *addresses)])
    silent = FailedQuery(NoAnswerReason.NOT_ASKED, f"machine-cp-1: addresses {seen}; expected an IP address")
    assert found.machines == found.etcd == {"uid-cp-1": silent}


def test_no_machine_is_queried_without_a_credential(lab: Lab) -> None:
    machine = lab.machine("cp-1", "127.0.0.1")
    lab.file.unlink()
    found = lab.client().ask([target("cp-1", "127.0.0.1"), target("w", "127.0.0.1", control_plane=False)])
    assert {answer.reason for answer in found.machines.values() if isinstance(answer, FailedQuery)} == {
        NoAnswerReason.NOT_ASKED
    }
    assert (len(found.machines), list(found.etcd)) == (2, ["uid-cp-1"])
    assert "the Talos Secret has no key" in str(found.machines["uid-cp-1"])
    assert machine.seen == []


def test_querying_an_empty_list_of_machines_returns_an_empty_result(lab: Lab) -> None:
    found = lab.client().ask([])
    assert (found.machines, found.etcd, found.begun_at) == ({}, {}, NOW)


@pytest.mark.thorough
def test_the_credential_is_read_afresh_for_every_call(lab: Lab) -> None:
    lab.machine("worker-1", "127.0.0.1")
    client, worker = lab.client(), target("worker-1", "127.0.0.1", control_plane=False)
    lab.file.write_text(talosconfig(lab.authority, "os:etcd:backup"))
    before = client.ask([worker]).machines["uid-worker-1"]
    lab.file.write_text(talosconfig(lab.authority, "os:reader"))
    after = client.ask([worker]).machines["uid-worker-1"]
    assert isinstance(before, FailedQuery)
    assert before.reason is NoAnswerReason.DENIED
    assert isinstance(after, TalosAnswer)
