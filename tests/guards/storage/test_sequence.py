"""The rules that the storage step applies to every system, tested with a system that would discard at once."""

import json
from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock
from uuid import NAMESPACE_OID, uuid5

import pytest

from guards.kube.errors import Forbidden, NotFound, Unreachable
from guards.shared.argo.hooks import (
    DATA_ELSEWHERE_INPUT,
    DISCARDING_RUN_INPUT,
    GONE_AT_INPUT,
    HOOK_INPUTS,
    OTHER_RECORDS_INPUT,
    Phase,
)
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy, safe_remedy
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.storage.capacity import Capacity, find_capacity_shortage
from guards.storage.profile import StepProfile, StorageProfile, retry_timeout_seconds
from guards.storage.sequence import StepSequence
from guards.storage.steps import MAX_EVIDENCE_AGE_SECONDS, CopiesMissing, Refused, StepContext, StorageAction

START = datetime(2030, 1, 1, tzinfo=UTC)
WIPED = StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph", 300)
KEPT = replace(WIPED, disks=Disks.KEPT)
PROFILE = StorageProfile(
    (),
    {phase: StepProfile("", needs_write_access=True) for phase in Phase},
    manual_cleanup_message="purge them yourself",
)
MACHINE = {"namespace": "default", "cluster": "homelab", "machine": "w-1", "node": "host"}
FULL = Capacity(
    "disks", 2, 2, (inspection_remedy("see the likeliest cause", "look"), safe_remedy("fix the other", "fix"))
)
WORD = {DATA_ELSEWHERE_INPUT: "true"}
ACCEPTED = "capi-rollout/storage-rook-capacity"


def node(uid: str, boot: str = "", ready: str = "True", since: float = 0, created: float = -9000) -> dict:
    def at(seconds: float) -> str:
        return f"{START + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%SZ}"

    pressure = {"type": "MemoryPressure", "status": "False"}
    condition = {"type": "Ready", "status": ready, "lastTransitionTime": at(since)}
    status = {"conditions": [pressure, condition], "nodeInfo": {"bootID": boot or f"boot of {uid}"}}
    return {"metadata": {"name": "host", "uid": uid, "creationTimestamp": at(created)}, "status": status}


@dataclass
class World:
    """The workload cluster, the clock and the storage system."""

    entry: StorageEntry = WIPED
    seconds: float = 0
    nodes: dict = field(default_factory=lambda: {"host": node("old")})
    disks: list = field(default_factory=lambda: ["a", "b"])
    flagged: bool = False
    back: bool = True
    errors: list = field(default_factory=list)
    """What the next calls of `discard` raise."""
    delays: list = field(default_factory=list)
    """How long the next calls of `discard` take."""
    discarded: dict = field(default_factory=dict)
    """When each disk was discarded, and how old the evidence was."""
    prepared: str = ""
    room: Capacity = FULL
    prompts: list = field(default_factory=list)

    def run(self, phase: Phase, **values: str) -> str:
        call = StepContext(
            self.entry, dict.fromkeys(HOOK_INPUTS, "") | MACHINE | values, self, lambda: self, self.sleep, print
        )
        end = self.seconds + retry_timeout_seconds(self.entry, phase)
        return StepSequence(phase, call, self, PROFILE, lambda: self.seconds).run(end)

    def before(self, **nodes: dict) -> World:
        """Run the step before the machine, and then replace the Nodes."""
        self.prepared = self.run(Phase.BEFORE_MACHINE)
        self.nodes = nodes or {"host": node("new")}
        return self

    def after(self, **values: str) -> None:
        usual = {
            "successor": "w-4",
            "successor_node": "host",
            GONE_AT_INPUT: START.isoformat(),
            "prepared": self.prepared,
        }
        self.run(Phase.AFTER_MACHINE, **usual | values)

    def refuses(self, text: str, **values: str) -> None:
        with pytest.raises(Refused, match=text):
            self.after(**values)
        assert self.discarded == {}
        assert self.flagged is False

    def sleep(self, seconds: float) -> None:
        self.seconds += seconds

    def now(self) -> datetime:
        return START + timedelta(seconds=self.seconds)

    def get(self, kind, namespace, name):
        assert name, "a GET without a name lists"
        if name not in self.nodes:
            raise NotFound(name)
        return self.nodes[name]

    def record(self, call):
        return {"disks": list(self.disks)} if self.disks else {}

    def prepare(self, call, record):
        return [StorageAction("set the flag", lambda: setattr(self, "flagged", True))]

    def release(self, call, record):
        return [StorageAction("clear the flag", lambda: setattr(self, "flagged", False))]

    def await_return(self, call, record):
        if not self.back:
            raise CopiesMissing("disk a is not back", safe_remedy("mount it"), by_hand=Remedy("drop it", "drop"))

    def plan_disk_rescan(self, call, record):
        return [StorageAction("look again", lambda: self.prompts.append(self.seconds))]

    def capacity(self, call, record):
        return [self.room]

    def discard(self, call, record):
        read = self.seconds
        self.seconds += self.delays.pop(0) if self.delays else 0
        if self.errors:
            raise self.errors.pop(0)

        def purge(disk: str) -> StorageAction:
            return StorageAction(
                f"purge {disk}", lambda: self.discarded.update({disk: (self.seconds, self.seconds - read)})
            )

        return [purge(disk) for disk in record["disks"] if disk not in self.discarded]


def test_only_the_recorded_disks_are_discarded_once_the_grace_period_has_passed():
    world = World().before()
    assert world.flagged
    world.disks.append("new")
    world.after()
    assert world.discarded == {"a": (300, 0), "b": (300, 0)}
    assert world.flagged is False


@pytest.mark.parametrize(
    ("successor", "gone", "expected"),
    [
        (node("new", since=-200), -250, 100),
        (node("new", since=-900), -950, 0),
        (node("new", since=-900), -50, 250),
        (node("new", since=-900, created=-100), -950, 200),
        (node("new", since=7200), -950, 300),
        (node("new", since=-900), 7200, 300),
    ],
    ids=["retry", "long ago", "gone after Ready", "slow kubelet", "fast kubelet", "fast management"],
)
def test_grace_period_counts_from_the_latest_observable_time(successor, gone, expected):
    world = World().before(host=successor)
    world.after(**{GONE_AT_INPUT: (START + timedelta(seconds=gone)).isoformat()})
    assert world.discarded["a"][0] == expected


def test_grace_period_restarts_when_the_new_node_becomes_ready_again():
    world = World().before()

    def sleep(seconds: float) -> None:
        world.seconds += seconds
        world.nodes["host"] = node("new", since=200 if world.seconds >= 200 else 0)

    world.sleep = sleep
    world.after()
    assert world.discarded["a"][0] == 500


def test_scale_down_waits_the_grace_period_from_when_the_machine_was_gone():
    world = World().before(other=node("other"))
    world.after(successor="", successor_node="")
    assert world.discarded["a"][0] == 300


@pytest.mark.parametrize(("entry", "successor"), [(KEPT, "w-4"), (KEPT, ""), (WIPED, "w-1")])
def test_kept_disks_and_in_place_updates_discard_nothing_whether_the_disks_return_or_not(entry, successor):
    world = World(entry).before()
    world.after(successor=successor)
    assert world.discarded == {}
    assert world.flagged is False
    assert world.seconds == 0
    world = World(entry, back=False).before()
    world.refuses("disk a is not back", successor=successor)
    assert 890 < world.seconds <= 900


@pytest.mark.parametrize(("entry", "successor"), [(WIPED, "w-4"), (KEPT, "w-4"), (WIPED, "w-1")])
def test_replacement_stays_open_without_its_capacity_and_names_the_causes_in_order(entry, successor):
    world = World(entry, room=replace(FULL, usable_count=1)).before()
    accept = f"kubectl annotate --overwrite node host {ACCEPTED}=w-1:1"
    with pytest.raises(Refused, match=f"w-1 .* 1 of 2 disks.*: look; .*: fix; .*: {accept}$"):
        world.after(successor=successor)
    assert not world.flagged


def test_step_waits_for_capacity_that_comes_only_after_the_discard():
    world = World().before()
    world.capacity = lambda *_: [replace(FULL, usable_count=2 * (bool(world.discarded) and world.seconds >= 500))]
    world.after()
    assert world.seconds == 500


def test_capacity_that_is_back_does_not_hide_another_that_is_missing():
    world = World().before()
    world.capacity = lambda *_: [FULL, replace(FULL, usable_count=1)]
    with pytest.raises(Refused, match="1 of 2"):
        world.after()


def test_slot_that_was_scaled_away_needs_no_capacity():
    world = World(room=replace(FULL, usable_count=0)).before(other=node("other"))
    world.after(successor="", successor_node="")
    assert list(world.discarded) == ["a", "b"]


@pytest.mark.parametrize(
    ("annotations", "room", "passes"),
    [
        ({ACCEPTED: "w-1:1"}, {"usable_count": 1}, True),
        ({ACCEPTED: "w-1:0"}, {"usable_count": 0}, True),
        ({ACCEPTED: "w-1:9"}, {"usable_count": 2}, True),
        ({ACCEPTED: "w-1:1"}, {"usable_count": 0}, False),
        ({ACCEPTED: "w-0:1"}, {"usable_count": 1}, False),
        ({ACCEPTED: "w-1"}, {"usable_count": 1}, False),
        ({ACCEPTED: "w-1:-1"}, {"usable_count": 1}, False),
        ({"capi-rollout/storage-longhorn-capacity": "w-1:1"}, {"usable_count": 1}, False),
        ({ACCEPTED: "w-1:1"}, {"usable_count": 1, "lower_expected_remedy": safe_remedy("lower the setting")}, False),
    ],
)
def test_operator_accepts_a_number_of_disks_for_one_machine_and_one_system(annotations, room, passes):
    world = World(room=replace(FULL, **room)).before()
    world.nodes["host"]["metadata"]["annotations"] = annotations
    with nullcontext() if passes else pytest.raises(Refused, match="has not come back"):
        world.after()


def test_nothing_is_discarded_unless_the_machine_is_known_to_be_gone():
    World().before().refuses("not known to be gone", **{GONE_AT_INPUT: ""})


@pytest.mark.parametrize("new", [{}, *({"other": node("new", ready=each)} for each in ("Unknown", "False"))])
def test_nothing_is_discarded_while_the_successors_node_is_down(new):
    World().before(third=node("third"), **new).refuses("successor w-4 is not Ready", successor_node="other")


@pytest.mark.parametrize(
    ("old", "successor_node"),
    [
        (node("old"), "other"),
        (node("old"), "host"),
        (node("again", "boot of old"), "other"),
        (node("old", "2"), "other"),
        (node("old", ready="False"), "other"),
    ],
    ids=["still there", "taken for the successor", "registered again", "rebooted", "reports that it is not Ready"],
)
def test_nothing_is_discarded_while_the_old_node_runs(old, successor_node):
    World().before(host=old, other=node("new")).refuses("still runs", successor_node=successor_node)


@pytest.mark.parametrize("unknown", [0, 1], ids=["before", "after"])
def test_unknown_boot_id_is_no_proof_of_a_reboot(unknown):
    states = [node("old"), node("old")]
    del states[unknown]["status"]["nodeInfo"]
    World(nodes={"host": states[0]}).before(host=states[1]).refuses("still runs")


@pytest.mark.parametrize(
    ("old", "successor_node"),
    [(node("old", ready="Unknown"), "other"), (node("old", "2"), "host"), (node("third"), "other")],
    ids=["dead", "object taken over by the successor", "name taken by another machine"],
)
def test_a_node_with_the_old_name_that_is_not_the_old_machine_does_not_hold_the_step(old, successor_node):
    world = World().before(host=old, other=node("new"))
    world.after(successor_node=successor_node)
    assert list(world.discarded) == ["a", "b"]


@pytest.mark.parametrize("entry", [WIPED, KEPT])
@pytest.mark.parametrize(
    ("change", "why"),
    [
        ("", "is missing"),
        ("osd.1 osd.2", "is unreadable"),
        ('{"disks": ["a"]}', "is unreadable"),
        ("zlib:not base64", "is unreadable"),
        ("zlib:eNqr", "is unreadable"),
        ({"version": "1"}, "is unreadable"),
        ({"version": 2}, "has version 2"),
        ({"machine": "w-2"}, "is another one"),
        ({"node": "other"}, "is another one"),
        ({"cluster": "default/other"}, "is another one"),
        ({"entry": "storage-longhorn"}, "is another one"),
    ],
)
def test_missing_unreadable_or_foreign_record_refuses_at_once_with_the_manual_steps(entry, change, why):
    world = World(entry).before()
    prepared = change if isinstance(change, str) else json.dumps(json.loads(world.prepared) | change)
    world.refuses(f"{why}.*By hand: purge them yourself", prepared=prepared)
    assert world.seconds == 0


def test_record_outlives_a_correction_of_disks_and_grace():
    world = World(KEPT).before()
    world.entry = replace(WIPED, grace_seconds=60)
    world.after()
    assert world.discarded["a"][0] == 60


def test_record_that_the_run_cannot_store_fails_before_anything_is_prepared():
    world = World(disks=[str(uuid5(NAMESPACE_OID, str(number))) for number in range(400)])
    with pytest.raises(Refused, match="stores only 4096"):
        world.before()
    assert not world.flagged


def test_machine_without_data_costs_no_grace_period():
    world = World(disks=[]).before()
    world.after()
    assert world.seconds == 0
    assert world.flagged is False


def test_machine_that_never_had_a_node_records_nothing():
    assert json.loads(World().run(Phase.BEFORE_MACHINE, node=""))["record"] == {}


@pytest.mark.parametrize("nodes", [{}, {"host": node("old", ready="Unknown")}], ids=["deleted", "dead"])
def test_dead_node_is_recorded_and_discarded(nodes):
    world = World(nodes=nodes).before()
    world.after()
    assert list(world.discarded) == ["a", "b"]


def test_node_that_was_deleted_before_the_record_and_registers_again_may_be_the_old_machine():
    World(nodes={}).before(host=node("again"), other=node("new")).refuses("still runs", successor_node="other")


def test_stale_evidence_is_read_again():
    world = World(delays=[MAX_EVIDENCE_AGE_SECONDS + 1, 1]).before()
    world.after()
    assert [age for _, age in world.discarded.values()] == [1, 1]
    World(delays=[MAX_EVIDENCE_AGE_SECONDS + 1] * 99).before().refuses("evidence is older than 30s")


def test_evidence_ages_during_a_systems_own_pause():
    world = World().before()
    world.discard = lambda call, record: call.sleep(MAX_EVIDENCE_AGE_SECONDS + 1) or World.discard(world, call, record)
    world.refuses("evidence is older than 30s")


def test_refusals_and_outages_are_asked_again_but_a_final_refusal_is_not():
    world = World(errors=[Refused("no manager"), Unreachable("timeout"), Forbidden("starting")]).before()
    world.after()
    assert world.discarded["a"][0] == 315
    World(errors=[Refused("it is primary", final=True)]).before().refuses("it is primary")


def test_missing_permission_ends_the_step_early_and_names_connect():
    world = World(errors=[Forbidden("delete deployments")] * 99).before()
    world.refuses("delete deployments; next: capi-rollout connect --cluster homelab")
    assert world.seconds < 330


def test_only_three_denials_in_a_row_end_the_step():
    twice = [Forbidden("starting")] * 2
    world = World(errors=[*twice, Refused("no manager"), *twice, Unreachable("timeout"), *twice])
    world.entry = replace(WIPED, grace_seconds=0)
    world.before().after()
    assert list(world.discarded) == ["a", "b"]
    World(errors=[Forbidden("denied")] * 3).before().refuses("denied")


def test_end_of_a_run_releases_a_machine_that_was_prepared_but_did_not_go():
    world = World(KEPT).before()
    world.run(Phase.AFTER_ROLLOUT, machine="", node="")
    assert not world.flagged


@pytest.mark.parametrize(("returns", "outage_ends"), [(0, 600), (895, 915)], ids=["early", "at the last moment"])
def test_release_outlasts_an_outage(returns, outage_ends):
    def release(call, record):
        if world.seconds < outage_ends:
            raise Unreachable("timeout")
        return World.release(world, call, record)

    world = World(KEPT).before()
    world.await_return, world.release = lambda *_: world.sleep(returns), release
    world.after()
    assert not world.flagged


@pytest.mark.parametrize("failing", ["", "prepare", "await_return"])
def test_step_for_one_machine_releases_only_that_machine_and_outlasts_a_failed_request(failing):
    world = World(KEPT)
    world.release = Mock(side_effect=[Unreachable("timeout"), []])
    if failing:
        setattr(world, failing, Mock(side_effect=Refused("no quorum", final=True)))
    with pytest.raises(Refused, match="no quorum") if failing else nullcontext():
        world.before().after()
    assert [attempt.args[1] for attempt in world.release.call_args_list] == [{"disks": ["a", "b"]}] * 2


def test_failed_preparation_is_undone():
    def fail() -> None:
        raise Refused("no quorum", final=True)

    world = World(KEPT)
    world.prepare = lambda call, record: [*World.prepare(world, call, record), StorageAction("set another", fail)]
    with pytest.raises(Refused, match="no quorum"):
        world.before()
    assert not world.flagged


def test_system_is_prompted_once_if_the_capacity_stays_missing():
    world = World(room=replace(FULL, usable_count=0, evidence="its job said: no disk")).before()
    with pytest.raises(Refused, match="there are 0 of 2 disks; its job said: no disk"):
        world.after()
    (prompted,) = world.prompts
    assert prompted < world.seconds - 300, "the system needs time to act on it"


def test_system_is_not_prompted_if_the_capacity_comes_by_itself():
    world = World().before()
    world.capacity = lambda *_: [replace(FULL, usable_count=2 * (world.seconds >= WIPED.grace_seconds + 60))]
    world.after()
    assert world.prompts == []


def retried(world: World) -> str:
    """Run the step before the successor w-4, which has the disk c, and return the value that passes its result on."""
    world.disks, world.nodes = ["c"], {"bad": node("bad")}
    return json.dumps([world.run(Phase.BEFORE_MACHINE, machine="w-4", node="bad")])


def test_disks_of_a_retried_successor_are_discarded_before_the_first_machines_capacity_is_awaited():
    world = World(room=replace(FULL, usable_count=0)).before()
    others = retried(world)
    world.nodes = {"host": node("new")}
    with pytest.raises(Refused, match="0 of 2"):
        world.after(successor="w-5", **{OTHER_RECORDS_INPUT: others})
    assert sorted(world.discarded) == ["a", "b", "c"]


def test_unreadable_or_foreign_record_of_another_machine_is_ignored_and_hides_no_valid_one():
    world = World().before()
    (valid,) = json.loads(retried(world))
    foreign = json.dumps(json.loads(valid) | {"cluster": "default/other", "record": {"disks": ["d"]}})
    world.nodes = {"host": node("new")}
    world.after(successor="w-5", **{OTHER_RECORDS_INPUT: json.dumps(["unreadable", foreign, valid])})
    assert sorted(world.discarded) == ["a", "b", "c"]


def test_disks_of_a_retried_successor_stay_while_its_node_still_runs():
    world = World().before()
    others = retried(world)
    world.nodes["host"] = node("new")
    with pytest.raises(Refused, match="Node bad still runs"):
        world.after(successor="w-5", **{OTHER_RECORDS_INPUT: others})
    assert "c" not in world.discarded


def test_system_knows_the_first_machines_lost_copies_before_a_retried_successor_is_wiped():
    world, lost = World().before(), []
    world.disks = ["c"]
    world.prepare = lambda call, record: lost.extend(call.other_records) or []
    world.run(Phase.BEFORE_MACHINE, machine="w-4", **{OTHER_RECORDS_INPUT: json.dumps([world.prepared])})
    assert lost == [{"disks": ["a", "b"]}]


def test_each_machine_of_a_retry_is_discarded_under_its_own_name_with_the_others_copies_counted_as_lost():
    world, calls = World().before(), []
    others = retried(world)
    world.nodes = {"host": node("new")}
    world.discard = lambda call, record: calls.append(call) or []
    world.after(successor="w-5", **{OTHER_RECORDS_INPUT: others})
    assert [(call.hook_values["machine"], call.hook_values["node"]) for call in calls] == [
        ("w-1", "host"),
        ("w-4", "bad"),
    ]
    assert [call.other_records for call in calls] == [({"disks": ["c"]},), ({"disks": ["a", "b"]},)]


def test_capacity_of_a_retried_successor_is_not_awaited():
    world = World(room=replace(FULL, usable_count=0)).before()
    first, world.disks, world.nodes = json.dumps([world.prepared]), ["c"], {"bad": node("bad")}
    receipt = world.run(Phase.BEFORE_MACHINE, machine="w-4", node="bad", **{OTHER_RECORDS_INPUT: first})
    world.nodes = {"host": node("new")}
    world.after(machine="w-4", node="bad", successor="w-5", prepared=receipt)
    assert sorted(world.discarded) == ["c"]


def test_refusal_keeps_its_remedies_if_the_preparation_cannot_be_undone():
    def release(call, record):
        raise Refused("the flag stays", command="unset-it")

    world = World(
        errors=[Refused("no copy is left", final=True, remedies=[safe_remedy("restore it", "restore-it")])]
    ).before()
    world.release = release
    with pytest.raises(Refused, match=r"no copy is left.*the flag stays.*unset-it") as raised:
        world.after()
    assert raised.value.remedies == (safe_remedy("restore it", "restore-it"),)
    assert str(raised.value).count("restore-it") == 1


def test_evidence_may_be_used_until_its_last_second():
    world = World(delays=[MAX_EVIDENCE_AGE_SECONDS]).before()
    world.after()
    assert world.discarded["a"] == (300 + MAX_EVIDENCE_AGE_SECONDS, MAX_EVIDENCE_AGE_SECONDS)


def test_last_attempt_is_at_the_deadline_and_a_lasting_cause_is_logged_once(capsys):
    world = World(KEPT).before()
    world.await_return = Mock(side_effect=Unreachable("timeout"))
    world.refuses("timeout")
    assert world.seconds == 900
    assert capsys.readouterr().out.count("waiting:") == 1


def test_only_the_step_before_a_machine_has_a_result_and_it_is_compact():
    assert World().run(Phase.AFTER_ROLLOUT) == ""
    assert World().run(Phase.BEFORE_MACHINE) == (
        '{"version":1,"entry":"storage-rook","cluster":"default/homelab","machine":"w-1","node":"host",'
        '"node_uid":"old","boot_id":"boot of old","record":{"disks":["a","b"]}}'
    )


def test_record_of_exactly_the_longest_result_stays_json():
    room = 4096 - len(World(disks=[""]).run(Phase.BEFORE_MACHINE))
    assert json.loads(World(disks=["a" * room]).run(Phase.BEFORE_MACHINE))


def test_compressed_record_with_a_stray_character_is_unreadable():
    world = World(disks=["a" * 5000]).before()
    world.refuses("is unreadable", prepared=world.prepared + "!")


def test_system_is_told_that_a_record_is_of_a_retried_successor():
    world = World().before()
    world.prepare = Mock(return_value=[])
    world.run(Phase.BEFORE_MACHINE, machine="w-4", **{OTHER_RECORDS_INPUT: json.dumps([world.prepared])})
    assert world.prepare.call_args.args[0].is_failed_successor


def test_refusal_keeps_its_command_if_the_preparation_cannot_be_undone():
    world = World(errors=[Refused("no access", final=True, command="connect")]).before()
    world.release = Mock(side_effect=Refused("the flag stays"))
    with pytest.raises(Refused, match=r"; next: connect$"):
        world.after()


def test_accepting_fewer_disks_gives_up_a_safeguard_but_no_data():
    _, remedies = find_capacity_shortage(
        WIPED, MACHINE | {"successor_node": "host"}, [replace(FULL, usable_count=1)], {}
    )
    assert remedies[-1].loss is Risk.SAFEGUARDS


def test_connect_is_offered_for_the_clusters_namespace():
    World(errors=[Forbidden("denied")] * 3).before().refuses("--cluster-namespace default")


def test_record_of_another_machine_in_an_unknown_version_discards_nothing():
    world = World().before()
    (valid,) = json.loads(retried(world))
    unknown = json.dumps(json.loads(valid) | {"version": 2, "record": {"disks": ["d"]}})
    world.nodes = {"host": node("new")}
    world.after(successor="w-5", **{OTHER_RECORDS_INPUT: json.dumps([unknown, valid])})
    assert sorted(world.discarded) == ["a", "b", "c"]


@pytest.mark.parametrize("successor", [{}, {"successor": "", "successor_node": ""}], ids=["replaced", "retired"])
def test_word_discards_the_copies_of_kept_disks_after_the_grace_period(successor):
    world = World(KEPT, back=False).before(**({"other": node("other")} if successor else {}))
    world.after(**WORD, **successor)
    assert world.discarded == {"a": (300, 0), "b": (300, 0)}
    assert world.flagged is False


def test_word_lifts_no_other_condition_of_a_discard():
    World(KEPT, back=False).before().refuses("not back", successor="w-1", **WORD)
    World(KEPT).before().refuses("not known to be gone", **WORD, **{GONE_AT_INPUT: ""})
    World(KEPT).before(host=node("old")).refuses("still runs", **WORD)
    World(KEPT, errors=[Refused("no copy is left")] * 999).before().refuses("no copy is left", **WORD)


def test_word_covers_only_the_kept_disks_of_the_machine_that_it_names():
    world = World(KEPT).before()
    others = retried(world)
    world.nodes = {"host": node("new")}
    world.after(successor="w-5", **WORD, **{OTHER_RECORDS_INPUT: others})
    assert sorted(world.discarded) == ["a", "b"]


def test_missing_kept_copies_get_the_run_with_the_word_in_place_of_the_manual_steps():
    run = '{"kind": "replace", "replaced_machine": "w-1", "data_exists_elsewhere": true}'
    World(KEPT, back=False).before().refuses("drop it: drop$")

    world = World(KEPT, back=False).before()
    with pytest.raises(Refused) as refusal:
        world.after(**{DISCARDING_RUN_INPUT: run})
    assert [(remedy.command, remedy.loss) for remedy in refusal.value.remedies] == [
        ("", Risk.NOTHING),
        ("capi-rollout submit --replace w-1 --data-exists-elsewhere", Risk.DATA),
    ]
    assert world.discarded == {}

    world.await_return = Mock(side_effect=Refused("it has the last copy"))
    world.refuses("it has the last copy$", **{DISCARDING_RUN_INPUT: run})
