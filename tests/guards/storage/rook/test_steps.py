"""What Rook's steps decide on each of Ceph's answers. `test_real_ceph.py` shows that Ceph gives such answers."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from guards.shared.argo.hooks import DATA_ELSEWHERE_INPUT
from guards.shared.storage import Disks
from guards.storage.rook import steps, toolbox
from guards.storage.steps import MAX_EVIDENCE_AGE_SECONDS, CopiesMissing, Refused, StepContext
from tests.guards.storage.rook.samples import osd_deployment
from tests.guards.storage.rook.scripted import RECORD, Scripted, osd, pod
from tests.support.golden_cases import assert_golden

PURGE = "osd purge-actual osd.0 --yes-i-really-mean-it"
DELETE = "delete rook-ceph-osd-0 u 7"
MARKS = "config-key dump capi-rollout/noout/"
Change = Callable[[Scripted], object]


@pytest.fixture
def ceph(monkeypatch: pytest.MonkeyPatch) -> Scripted:
    scripted = Scripted()
    monkeypatch.setattr(toolbox, "exec_in_container", scripted.execute)
    monkeypatch.setattr(toolbox, "Toolbox", partial(toolbox.Toolbox, monotonic=lambda: scripted.seconds))
    return scripted


def answer(command: str, value: object) -> Change:
    return lambda ceph: ceph.answers.update({command: value})


def group(**fields: object) -> Change:
    return lambda ceph: ceph.group.update(fields)


def warn(ceph: Scripted, *names: str, muted: bool = False) -> None:
    details = [{"message": f"{name} has flags noout"} for name in names]
    ceph.answers["health detail"] = {"checks": {"OSD_FLAGS": {"detail": details, "muted": muted}}}


def test_osds_are_found_by_the_hostname_label_and_portable_ones_are_left_out(ceph: Scripted) -> None:
    ceph.objects["Deployment"] += [osd_deployment(3, "portable", "", "set-0"), osd_deployment(4, "namesake", "a")]
    assert steps.record(ceph.call()) == RECORD


@pytest.mark.parametrize(("node", "record"), [("a.lab", RECORD), ("other", {}), ("", {})])
def test_osds_of_a_deleted_node_are_found_by_its_name(ceph: Scripted, node: str, record: object) -> None:
    assert steps.record(ceph.call(node=node)) == record


@pytest.mark.parametrize(
    "objects",
    [{"CephCluster": []}, {"CephCluster": [{"metadata": {}}]}, {"Deployment": [osd_deployment(0, "", "a.lab")]}],
)
def test_osds_without_an_identity_are_refused(ceph: Scripted, objects: dict[str, list]) -> None:
    ceph.objects |= objects
    with pytest.raises(Refused, match="cannot be identified"):
        steps.record(ceph.call())


def test_osd_without_the_variable_for_its_uuid_is_refused(ceph: Scripted) -> None:
    del ceph.objects["Deployment"][0]["spec"]["template"]["spec"]["containers"][0]["env"]
    with pytest.raises(Refused, match="cannot be identified"):
        steps.record(ceph.call())


def test_recording_needs_the_toolbox_only_for_a_node_with_osds(ceph: Scripted) -> None:
    ceph.objects["Pod"] = []
    assert steps.record(ceph.call(node="other")) == {}
    with pytest.raises(Refused, match="no toolbox pod"):
        steps.record(ceph.call())


DOUBTS: list[tuple[Change, str]] = [
    (answer("mgr stat", {"available": False}), "no manager is active"),
    (lambda ceph: ceph.osds.append(osd(3, up=False)), "osd.3 of another machine is down"),
    (answer("tell osd.* flush_pg_stats", "osd.1: 11\n"), "osd.2 of another machine does not answer"),
    (answer("tell osd.* flush_pg_stats", "osd.1: 11\nosd.2: 13\n"), "has not received the current statistics"),
    (answer("pg dump osds", {"pg_ready": False}), "has not received the current statistics"),
    (lambda ceph: ceph.answers["pg ls"].update(pg_ready=False), "knows 0 of the 1 placement groups"),
    (lambda ceph: ceph.pool.update(pg_num=2), "knows 1 of the 2 placement groups"),
    *((group(state=each), "1.0 of pool data is ") for each in ("unknown", "down", "peering", "undersized+peered")),
    *(
        (group(state=f"active+{each}"), "1.0 of pool data is ")
        for each in ("stale", "laggy", "inconsistent", "recovery_unfound", "backfill_unfound")
    ),
    (group(stat_sum={"num_objects_unfound": 1}), "has unfound objects"),
    (group(avail_no_missing=["1"]), "has 1 complete copies on other OSDs, and needs 2"),
    (group(state="active+clean", acting=[0, 1]), "has 1 complete copies"),
    (group(state="active+clean", acting=[0]), "has 0 complete copies"),
    (group(avail_no_missing=["0(0)", "2(1)"]), "has 1 complete copies"),
    (group(avail_no_missing=["1(0)", "2(0)"]), "has 1 complete copies"),
    (lambda ceph: ceph.answers["osd dump"].update(fsid="other"), "reaches Ceph cluster other"),
    (lambda ceph: ceph.objects["Pod"][0].update(status={}), "no toolbox pod"),
]


@pytest.mark.parametrize("decide", [steps.prepare, steps.discard])
@pytest.mark.parametrize(("change", "cause"), DOUBTS)
def test_doubt_refuses_both_the_wipe_and_the_purge(
    ceph: Scripted, decide: Callable, change: Change, cause: str
) -> None:
    decide(ceph.call(), RECORD)
    change(ceph)
    with pytest.raises(Refused, match=cause):
        decide(ceph.call(), RECORD)
    assert ceph.changes == []


@pytest.mark.parametrize("fields", [{"in": 0}, {"up_from": 0}])
def test_down_osd_without_data_does_not_hold_the_purge(ceph: Scripted, fields: dict[str, int]) -> None:
    ceph.osds.append(osd(3, up=False, **fields))
    assert ceph.applied(steps.discard(ceph.call(), RECORD)) == [PURGE]


@pytest.mark.parametrize(
    "change",
    [
        lambda ceph: ceph.osds[0].update(up=1),
        lambda ceph: ceph.objects["Deployment"][0].update(status={"readyReplicas": 1}),
    ],
)
def test_running_osd_is_not_purged(ceph: Scripted, change: Change) -> None:
    change(ceph)
    with pytest.raises(Refused, match="its disk survived"):
        steps.discard(ceph.call(), RECORD)


def test_another_ceph_cluster_is_refused_at_once(ceph: Scripted) -> None:
    with pytest.raises(Refused, match="reaches Ceph cluster") as refusal:
        steps.discard(ceph.call(), RECORD | {"fsid": "earlier"})
    assert refusal.value.is_final


def test_different_shards_count_as_copies(ceph: Scripted) -> None:
    ceph.group["avail_no_missing"] = ["1(0)", "2(1)"]
    assert ceph.applied(steps.discard(ceph.call(), RECORD)) == [PURGE]


def test_only_the_purged_osds_crashes_are_archived(ceph: Scripted) -> None:
    ceph.answers["crash ls-new"] = [{"crash_id": f"of-{n}", "entity_name": f"osd.{n}"} for n in (0, 1)]
    assert ceph.applied(steps.discard(ceph.call(), RECORD)) == ["crash archive of-0", PURGE]


@pytest.mark.parametrize(("number", "fields"), [(0, {"uuid": "reused", "up_from": 0}), (1, {"up": 0})])
def test_purge_is_dropped_if_the_osds_change_after_the_decision(ceph: Scripted, number: int, fields: dict) -> None:
    actions = steps.discard(ceph.call(), RECORD)
    ceph.osds[number].update(fields)
    with pytest.raises(Refused, match="changed just now"):
        ceph.applied(actions)
    assert ceph.changes == []


def test_purge_cannot_take_effect_after_its_evidence_is_stale(ceph: Scripted) -> None:
    actions = steps.discard(ceph.call(), RECORD)
    ceph.seconds = MAX_EVIDENCE_AGE_SECONDS - 1
    assert ceph.applied(actions) == [PURGE]
    assert ceph.deadlines[PURGE] == MAX_EVIDENCE_AGE_SECONDS


def test_osd_on_a_claim_is_left_to_a_person(ceph: Scripted) -> None:
    ceph.objects["Deployment"].append(osd_deployment(3, "uuid-3", "a.lab", "set-0"))
    ceph.osds.append(osd(3, up=False))
    record = steps.record(ceph.call())
    assert ceph.applied(steps.discard(ceph.call(), record)) == [PURGE]
    del ceph.osds[0]
    with pytest.raises(Refused, match="rook purge-osd 3 --force"):
        steps.discard(ceph.call(), record)


def test_host_goes_before_the_deployment_whose_deletion_prompts_the_operator(ceph: Scripted) -> None:
    ceph.answers["osd tree"]["nodes"].insert(0, {"name": "default", "type": "root", "children": [-2, -3]})
    del ceph.osds[0]
    assert ceph.applied(steps.discard(ceph.call(), RECORD)) == ["osd crush rm a-lab", DELETE]


def test_only_a_key_that_would_block_the_new_osd_is_removed_and_after_the_pod_that_creates_it(ceph: Scripted) -> None:
    del ceph.osds[0]
    ceph.answers["auth ls"]["auth_dump"] += [{"entity": "osd.0"}, {"entity": "osd.3"}, {"entity": "mds.0"}]
    assert ceph.applied(steps.discard(ceph.call(), RECORD)) == ["osd crush rm a-lab", DELETE, "auth rm osd.0"]


def test_key_cannot_be_removed_after_its_evidence_is_stale(ceph: Scripted) -> None:
    del ceph.osds[0]
    ceph.answers["auth ls"]["auth_dump"] += [{"entity": "osd.0"}]
    actions = steps.discard(ceph.call(), RECORD)
    ceph.seconds = MAX_EVIDENCE_AGE_SECONDS - 1
    ceph.applied(actions)
    assert ceph.deadlines["auth rm osd.0"] == MAX_EVIDENCE_AGE_SECONDS


def test_key_of_the_osd_with_the_highest_number_is_removed(ceph: Scripted) -> None:
    del ceph.osds[2]
    assert "auth rm osd.2" in ceph.applied(steps.discard(ceph.call(), RECORD | {"osds": ["uuid-2"]}))


def test_key_stays_if_a_new_osd_has_got_its_number_meanwhile(ceph: Scripted) -> None:
    reused = ceph.osds.pop(0) | {"uuid": "new"}
    ceph.answers["auth ls"]["auth_dump"] += [{"entity": "osd.0"}]
    actions = steps.discard(ceph.call(), RECORD)
    ceph.osds.append(reused)
    assert ceph.applied(actions) == ["osd crush rm a-lab", DELETE]


def test_vanished_host_with_an_unrecorded_osd_only_loses_its_noout(ceph: Scripted) -> None:
    del ceph.osds[0]
    ceph.answers["osd tree"]["nodes"][0]["children"] = [9]
    ceph.answers["osd dump"]["crush_node_flags"] = {"a-lab": ["noout"], "spare": ["noout"]}
    assert ceph.applied(steps.discard(ceph.call(), RECORD)) == ["osd unset-group noout a-lab", DELETE]


def test_new_osd_with_the_old_number_and_host_is_left_alone(ceph: Scripted) -> None:
    ceph.osds[0]["uuid"] = "new"
    ceph.objects["Deployment"][0] = osd_deployment(0, "new", "a.lab")
    assert steps.discard(ceph.call(), RECORD) == []


@pytest.mark.parametrize("record", [{"osds": ["uuid-0"]}, RECORD | {"osds": "uuid-0"}])
def test_malformed_record_is_refused_at_once(ceph: Scripted, record: dict) -> None:
    with pytest.raises(Refused, match="names no OSDs") as refusal:
        steps.discard(ceph.call(), record)
    assert refusal.value.is_final


@pytest.mark.parametrize(("others", "mute"), [((), ["health mute OSD_FLAGS 24h"]), (("host b-lab",), [])])
def test_noout_is_marked_then_set_and_muted_only_if_alone(ceph: Scripted, others: tuple, mute: list[str]) -> None:
    actions = steps.prepare(ceph.call(Disks.KEPT), RECORD)
    warn(ceph, "osd.0", *others)
    assert ceph.applied(actions) == [
        "config-key set capi-rollout/noout/uuid-0 osd.0",
        "osd set-group noout osd.0",
        *mute,
    ]


def test_nothing_is_muted_before_ceph_warns(ceph: Scripted) -> None:
    assert ceph.applied(steps.prepare(ceph.call(Disks.KEPT), RECORD))[-1] == "osd set-group noout osd.0"


def test_interrupted_preparation_is_completed_once(ceph: Scripted) -> None:
    ceph.osds[0]["state"], ceph.answers[MARKS] = ["noout"], {"capi-rollout/noout/uuid-0": "osd.0"}
    warn(ceph, "osd.0")
    assert ceph.applied(steps.prepare(ceph.call(Disks.KEPT), RECORD)) == ["health mute OSD_FLAGS 24h"]
    warn(ceph, "osd.0", muted=True)
    assert steps.prepare(ceph.call(Disks.KEPT), RECORD) == []


def test_persons_noout_is_neither_claimed_nor_cleared(ceph: Scripted) -> None:
    ceph.osds[0]["state"] = ["noout"]
    warn(ceph, "osd.0")
    call = ceph.call(Disks.KEPT)
    assert [*steps.prepare(call, RECORD), *steps.release(call, RECORD), *steps.release(call, None)] == []


@pytest.mark.parametrize(("record", "more"), [(RECORD, []), (None, ["config-key rm capi-rollout/noout/purged"])])
def test_release_clears_the_machines_flags_or_all_of_ours(ceph: Scripted, record: dict | None, more: list[str]) -> None:
    ceph.answers[MARKS] = {"capi-rollout/noout/uuid-0": "osd.0", "capi-rollout/noout/purged": "osd.1"}
    cleared = ["osd unset-group noout osd.0", "config-key rm capi-rollout/noout/uuid-0"]
    assert ceph.applied(steps.release(ceph.call(Disks.KEPT), record)) == cleared + more


@pytest.mark.parametrize(("disks", "record"), [(Disks.WIPED, RECORD), (Disks.KEPT, {})])
def test_release_needs_no_toolbox_if_no_flag_was_set(ceph: Scripted, disks: Disks, record: dict) -> None:
    ceph.objects["Pod"] = []
    assert steps.release(ceph.call(disks), record) == []


def test_osd_has_returned_once_it_answers_or_was_purged_by_hand(ceph: Scripted) -> None:
    for up, version in ((0, "18"), (1, "\n")):
        ceph.osds[0]["up"], ceph.answers["tell osd.0 version"] = up, version
        with pytest.raises(CopiesMissing, match=r"osd\.0 of Node a has not returned.*purge-osd 0 --force"):
            steps.await_return(ceph.call(Disks.KEPT), RECORD)
    ceph.answers["tell osd.0 version"] = "18"
    steps.await_return(ceph.call(Disks.KEPT), RECORD)
    ceph.osds[0].update(uuid="new", up=0)
    steps.await_return(ceph.call(Disks.KEPT), RECORD)


def test_osds_of_the_replacements_other_machine_count_as_leaving(ceph: Scripted) -> None:
    ceph.osds.append(osd(3, up=False))
    with pytest.raises(Refused, match=r"osd\.3 of another machine is down"):
        steps.prepare(ceph.call(), RECORD)
    retry = replace(ceph.call(), other_records=(RECORD | {"osds": ["uuid-3"]},))
    assert steps.prepare(retry, RECORD) == []
    assert ceph.applied(steps.discard(retry, RECORD)) == [PURGE]


def test_osd_of_the_replacements_other_machine_is_no_survivor(ceph: Scripted) -> None:
    retry = replace(ceph.call(), other_records=(RECORD | {"osds": ["uuid-1"]},))
    with pytest.raises(Refused, match="has 1 complete copies on other OSDs, and needs 2"):
        steps.prepare(retry, RECORD)


def without_a_new_osd(ceph: Scripted, phase: str) -> None:
    del ceph.osds[0], ceph.objects["Deployment"][0]
    job = pod("rook-ceph-osd-prepare", "a") | {"status": {"phase": phase}}
    ceph.objects["Pod"] += [pod("rook-ceph-operator", "b"), job]


@pytest.mark.parametrize(("phase", "restart"), [("Succeeded", ["delete rook-ceph-operator u 7"]), ("Running", [])])
def test_operator_is_restarted_after_a_stale_key_is_gone_unless_it_is_preparing_the_successor(
    ceph: Scripted, phase: str, restart: list[str]
) -> None:
    without_a_new_osd(ceph, phase)
    ceph.answers["auth ls"]["auth_dump"].append({"entity": "osd.0"})
    assert ceph.applied(steps.plan_disk_rescan(ceph.call(), RECORD)) == ["auth rm osd.0", *restart]


def test_shortage_quotes_why_the_prepare_job_made_no_osd(ceph: Scripted) -> None:
    without_a_new_osd(ceph, "Succeeded")
    reason = 'cephosd: skipping device "sdb" because it contains a filesystem "ext4"'
    lines = ("I | rookcmd: starting Rook", f"I | {reason}", "D | exec: Running command: lsblk")
    ceph.answers["/api/v1/namespaces/rook-ceph/pods/rook-ceph-osd-prepare/log"] = "\n".join(lines)
    assert [each.evidence for each in steps.capacity(ceph.call(), RECORD)] == [f"its prepare job said: {reason}"]
    del ceph.objects["Pod"][-1]
    assert [each.evidence for each in steps.capacity(ceph.call(), RECORD)] == ["Rook has run no prepare job there"]


def test_osd_whose_uuid_is_not_spelled_out_is_refused(ceph: Scripted) -> None:
    del ceph.objects["Deployment"][0]["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"]
    with pytest.raises(Refused, match="cannot be identified"):
        steps.record(ceph.call())


def test_osd_without_a_crush_host_is_recorded_without_one(ceph: Scripted) -> None:
    del ceph.objects["Deployment"][0]["metadata"]["labels"]["topology-location-host"]
    assert steps.record(ceph.call()) == RECORD | {"hosts": [""]}


def test_even_the_first_report_of_an_osd_must_reach_the_manager(ceph: Scripted) -> None:
    ceph.answers |= {"tell osd.* flush_pg_stats": "osd.1: 1\nosd.2: 1\n", "pg dump osds": {}}
    with pytest.raises(Refused, match="has not received"):
        steps.discard(ceph.call(), RECORD)


def test_only_the_log_of_the_latest_prepare_job_is_quoted(ceph: Scripted) -> None:
    without_a_new_osd(ceph, "Failed")
    latest = pod("rook-ceph-osd-prepare", "a")
    latest["metadata"] |= {"name": "latest", "creationTimestamp": "2026-06-01T00:00:00Z"}
    ceph.objects["Pod"].append(latest)
    ceph.get_raw = lambda path: b"\xff | failed: a | b" if "/latest/" in path else b""
    assert steps.capacity(ceph.call(), RECORD)[0].evidence == "its prepare job said: failed: a | b"


def on_claims(ceph: Scripted) -> None:
    ceph.objects["Deployment"] = [osd_deployment(number, f"uuid-{number}", "a.lab", "set") for number in (0, 3)]
    ceph.osds.append(osd(3, up=False))


def purge_after_a_change(call, record) -> None:
    (purge,) = steps.discard(call, record)
    call.reader.osds[1]["up"] = 0
    purge.apply()


REFUSALS = {
    "no manager before the wipe": (steps.prepare, answer("mgr stat", {"available": False})),
    "no manager after it": (steps.discard, answer("mgr stat", {"available": False})),
    "another Ceph": (steps.discard, lambda ceph: ceph.answers["osd dump"].update(fsid="other")),
    "no JSON": (steps.discard, answer("osd dump", "")),
    "no toolbox": (steps.discard, lambda ceph: ceph.objects["Pod"].clear()),
    "on claims": (steps.discard, on_claims),
    "changed": (purge_after_a_change, lambda _: None),
}


@pytest.mark.parametrize("case", REFUSALS)
def test_advice_of_a_refusal(ceph: Scripted, case: str) -> None:
    step, change = REFUSALS[case]
    change(ceph)
    with pytest.raises(Refused) as refusal:
        step(ceph.call(), RECORD | {"osds": ["uuid-0", "uuid-3"]})
    assert_golden("rook", case, refusal.value)


def test_drill_names_the_recorded_osds() -> None:
    assert "uuid-0" in steps.describe(RECORD)


def with_the_word(ceph: Scripted) -> StepContext:
    call = ceph.call(Disks.KEPT)
    return replace(call, hook_values={**call.hook_values, DATA_ELSEWHERE_INPUT: "true"})


def with_a_working_disk(ceph: Scripted) -> dict:
    """Give Node `a` a second OSD, which works. Return the record of both."""
    ceph.osds.append(osd(3))
    ceph.objects["Deployment"].append(osd_deployment(3, "uuid-3", "a.lab") | {"status": {"readyReplicas": 1}})
    ceph.answers["tell osd.3 version"] = "18"
    ceph.answers["tell osd.* flush_pg_stats"] += "osd.3: 13\n"
    ceph.answers["pg dump osds"]["osd_stats"].append({"osd": 3, "seq": 13})
    return RECORD | {"osds": ["uuid-0", "uuid-3"]}


@pytest.mark.parametrize("disks", Disks)
def test_node_with_a_failed_and_a_working_disk_goes_only_with_enough_copies_on_the_others(ceph, disks) -> None:
    record = with_a_working_disk(ceph)
    steps.prepare(ceph.call(disks), record)
    ceph.group["avail_no_missing"] = ["1", "3"]
    with pytest.raises(Refused, match="has 1 complete copies on other OSDs"):
        steps.prepare(ceph.call(disks), record)
    assert steps.prepare(with_the_word(ceph), record), "kept disks are not destroyed"


@pytest.mark.parametrize("has_failed_disk", [False, True])
def test_word_takes_no_working_kept_osd_away_while_that_of_another_node_is_down(ceph, has_failed_disk) -> None:
    record = with_a_working_disk(ceph)
    ceph.osds[0]["up"] = int(not has_failed_disk)
    ceph.osds[1]["up"] = 0
    with pytest.raises(Refused, match=r"osd\.1 of another machine is down"):
        steps.prepare(with_the_word(ceph), record)

    ceph.osds[0]["up"] = ceph.osds[3]["up"] = 0
    assert steps.prepare(with_the_word(ceph), record), "two dead hosts must not wait for each other"


def test_only_the_kept_osd_that_has_not_returned_is_purged_and_rook_looks_at_its_new_disk(ceph: Scripted) -> None:
    record = with_a_working_disk(ceph)
    assert ceph.applied(steps.discard(with_the_word(ceph), record)) == [PURGE]
    del ceph.osds[0], ceph.changes[:]
    assert ceph.applied(steps.discard(with_the_word(ceph), record)) == [DELETE]
    del ceph.objects["Deployment"][0], ceph.changes[:]
    assert steps.discard(with_the_word(ceph), record) == []

    ceph.objects["Pod"].append(pod("rook-ceph-operator", "b"))
    assert steps.plan_disk_rescan(ceph.call(Disks.KEPT), record) == []
    assert ceph.applied(steps.plan_disk_rescan(with_the_word(ceph), record)) == ["delete rook-ceph-operator u 7"]


@pytest.mark.parametrize(("change", "cause"), [*DOUBTS, (lambda ceph: ceph.osds[0].update(up=1), "is running")])
def test_word_purges_no_kept_osd_that_may_be_needed_or_alive(ceph: Scripted, change: Change, cause: str) -> None:
    change(ceph)
    with pytest.raises(Refused, match=cause):
        steps.discard(with_the_word(ceph), RECORD)
    assert ceph.changes == []
