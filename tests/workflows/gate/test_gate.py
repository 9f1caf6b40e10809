"""Tests of `gate open` and `gate close`, checked by which machines the simulated controllers then remove."""

import pytest
from click.testing import Result

from guards.shared.naming import DELETE_MACHINE, HOLD_ANNOTATION
from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced
from tests.support.simulator import permit_edits
from tests.support.status.world import RUN, supervised
from workflows.terminal.person import whoami

pytestmark = pytest.mark.thorough

HOURS = 3 * 3600


def open_gate(lab: Enforced, *argv: str) -> Result:
    return lab.cli("gate", "open", "--reason", "repair", *argv)


@pytest.mark.parametrize("pool", [CP, FIRST, SECOND])
def test_gate_open_lets_only_the_named_machine_be_removed_even_if_the_cluster_is_on_hold(
    lab: Enforced, pool: str
) -> None:
    lab.person.cluster.annotations[HOLD_ANNOTATION] = "freeze"
    lab.person.touch(lab.person.cluster)
    lab.commit(CP, FIRST, SECOND)
    before = {each: lab.outdated(each) for each in (CP, FIRST, SECOND)}
    done = open_gate(lab, "--machine", before[pool].pop(0))
    assert done.exit_code == 0
    assert "[hold]" in done.stderr
    assert f"{pool} capi-rollout/nudge=" in done.stdout
    (entry,) = permit_edits.status(lab.person)["overrides"].values()
    assert (entry["by"], entry["reason"]) == (whoami(), "repair")
    lab.person.advance(HOURS)
    assert {each: lab.outdated(each) for each in before} == before
    assert lab.document("status")["gate"]["overrides"] == []


def test_override_for_powered_off_worker_requires_delete_machine_annotation(lab: Enforced) -> None:
    lab.commit(FIRST)
    *healthy, off = lab.outdated(FIRST)
    faults.cut_power(lab.person, off)
    lab.person.advance(120)
    done = open_gate(lab, "--machine", off)
    assert (done.exit_code, permit_edits.status(lab.person)) == (3, {})
    assert f"annotate machines.cluster.x-k8s.io {off} {DELETE_MACHINE}=true" in done.stderr
    faults.annotate_machine(lab.person, off, DELETE_MACHINE)
    assert open_gate(lab, "--machine", off).exit_code == 0
    lab.person.advance(HOURS)
    assert lab.outdated(FIRST) == healthy


def test_gate_open_for_one_control_plane_machine_has_no_effect_until_the_provider_picks_that_machine(
    lab: Enforced,
) -> None:
    lab.commit(CP)
    *others, last = lab.outdated(CP)
    assert (
        f"annotate machines.cluster.x-k8s.io {last} {DELETE_MACHINE}=true" in open_gate(lab, "--machine", last).stdout
    )
    lab.person.advance(600)
    assert lab.outdated(CP) == [*others, last]
    faults.annotate_machine(lab.person, last, DELETE_MACHINE)
    lab.person.advance(HOURS)
    assert lab.outdated(CP) == others


@pytest.mark.parametrize("other", ["down", "opened"])
def test_override_that_risks_etcd_quorum_requires_confirmation(lab: Enforced, other: str) -> None:
    lab.commit(CP)
    first, _, last = lab.outdated(CP)
    if other == "down":
        faults.not_ready(lab.person, last)
    else:
        open_gate(lab, "--machine", last)
    lab.person.advance(60)
    before = permit_edits.status(lab.person)
    asked = open_gate(lab, "--machine", first)
    assert asked.exit_code == 2
    assert "[quorum]" in asked.stdout
    assert permit_edits.status(lab.person) == before
    assert "[budget]" in open_gate(lab, "--machine", first, "--yes").stderr
    assert f"Machine/{first}" in permit_edits.status(lab.person)["overrides"]


def test_pool_override_lets_only_that_pool_roll_out_until_gate_close(lab: Enforced) -> None:
    lab.commit(FIRST, SECOND)
    assert "warning" not in open_gate(lab, "--pool", FIRST).stderr
    assert "2 machines may be unavailable" in open_gate(lab, "--pool", SECOND, "--dry-run").stderr
    lab.person.advance(HOURS)
    assert [len(lab.outdated(pool)) for pool in (FIRST, SECOND)] == [0, 2]
    lab.cli("gate", "close", "--reason", "done")
    lab.person.change_pool_spec(FIRST, config="3")
    lab.person.advance(HOURS)
    assert len(lab.outdated(FIRST)) == 3
    history = permit_edits.status(lab.person)["overrideHistory"]
    assert [(each["action"], each["reason"]) for each in history] == [("open", "repair"), ("close", "done")]


def test_gate_close_cancels_an_unused_override_so_that_no_machine_is_removed(
    lab: Enforced,
) -> None:
    lab.commit(FIRST, SECOND)
    open_gate(lab, "--machine", lab.outdated(SECOND)[0])
    lab.cli("gate", "close")
    assert lab.document("status")["gate"]["pending"][0]["rule"] == "budget"
    lab.person.advance(HOURS)
    assert len(lab.outdated(SECOND)) == 2


@pytest.mark.parametrize(("state", "left"), [("polling", 2), ("silent", 3), ("deleted", 3)])
def test_gate_close_command_revokes_a_permit_only_if_its_run_is_no_longer_active(
    lab: Enforced, state: str, left: int
) -> None:
    lab.commit(FIRST)
    supervised(lab.person, 1, enforce="true")
    lab.person.advance(120 if state == "silent" else 0)
    if state == "deleted":
        lab.person.drop_workflow(RUN)
    lab.permit(FIRST)
    assert lab.cli("gate", "close").exit_code == 0
    lab.person.advance(HOURS)
    assert len(lab.outdated(FIRST)) == left


@pytest.mark.parametrize(("writes", "code"), [(1, 0), (99, 75)])
def test_gate_open_preserves_concurrent_writes_to_the_permit(lab: Enforced, writes: int, code: int) -> None:
    written: list[str] = []

    def interfere() -> None:
        if "/leases/" in lab.seen[-1] and len(written) < writes:
            written.append(f"Machine/m{len(written)}")
            permit_edits.override(lab.person, written[-1])

    lab.before_answer = interfere
    assert open_gate(lab, "--pool", FIRST).exit_code == code
    assert list(permit_edits.status(lab.person)["overrides"]) == written + (
        [] if code else [f"MachineDeployment/{FIRST}"]
    )


@pytest.mark.parametrize(
    "flags",
    [
        (),
        ("--pool", "x"),
        ("--machine", "x"),
        ("--pool", FIRST, "--machine", "x"),
        ("--pool", FIRST, "--reason", " "),
        ("--pool", CP),
    ],
)
def test_gate_open_with_invalid_flags_or_without_confirmation_writes_nothing(
    lab: Enforced, flags: tuple[str, ...]
) -> None:
    assert (open_gate(lab, *flags).exit_code, permit_edits.status(lab.person)) == (2, {})


def test_gate_open_refuses_a_machine_whose_removal_the_gate_is_not_blocking(lab: Enforced) -> None:
    codes = {open_gate(lab, "--machine", each["name"]).exit_code for each in lab.document("status")["machines"][::3]}
    assert (codes, permit_edits.status(lab.person)) == ({3}, {})


def test_gate_commands_report_missing_binding_or_rollout_permit(lab: Enforced) -> None:
    lab.person.admission.has_binding = False
    assert "[gate]" in lab.cli("gate", "close").stderr
    permit_edits.delete(lab.person)
    done = open_gate(lab, "--pool", FIRST)
    assert done.exit_code == 3
    assert "label namespace default capi-rollout/gate=disabled" in done.stderr
