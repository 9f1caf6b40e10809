"""`--replace` takes the named machine and no other, with what protects a rollout."""

import pytest

from guards.simulator.state import COMMUNITY, KUBEADM
from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.support.hooks.argo import AFTER, BEFORE, Hooked
from tests.support.probes.served import TALOS, Probing
from tests.support.rollouts.harness import CP, Cluster, W, pages
from tests.support.rollouts.homelab import Homelab
from tests.support.rollouts.lab import CLOSED_WINDOW, Lab, canary
from tests.support.rollouts.replacing import attend, replace_machine
from tests.support.simulator import permit_edits
from tests.support.storage.cloudnativepg import World, on, serve

pytestmark = pytest.mark.thorough

PROVIDERS = ["talos", COMMUNITY, KUBEADM]


@pytest.mark.parametrize(
    ("provider", "name", "pending"),
    [
        *((provider, "cp-2", ("cp", "w")) for provider in PROVIDERS),
        ("talos", "w-2", ()),
        (COMMUNITY, "w-2", ("w",)),
        (KUBEADM, "w-2", ("cp", "w")),
        *(
            pytest.param(provider, "cp-2", pending, marks=pytest.mark.deep)
            for provider in PROVIDERS
            for pending in [(), ("w",)]
        ),
        *(pytest.param("talos", "w-2", pending, marks=pytest.mark.deep) for pending in [("w",), ("cp", "w")]),
        *(pytest.param(COMMUNITY, "w-2", pending, marks=pytest.mark.deep) for pending in [(), ("cp", "w")]),
        *(pytest.param(KUBEADM, "w-2", pending, marks=pytest.mark.deep) for pending in [(), ("w",)]),
    ],
    ids=str,
)
def test_only_the_named_machine_goes(provider: str, name: str, pending: tuple[str, ...]) -> None:
    cluster = Cluster(*pending, provider=provider)
    run = replace_machine(cluster, name)
    cluster.advance(1200)

    assert run.exit == 0, run.sentence
    assert (cluster.removed, cluster.judge.peak, pages(cluster)) == ([name], 1, [])
    assert sum(machine.is_serving for machine in cluster.machines()) == 6
    assert not run.logged("unpermitted")
    assert "replacements" not in permit_edits.status(cluster)
    assert not any(revision.status.get("permits") for revision in cluster.admission.permit_revisions)


@pytest.mark.parametrize(("name", "successor", "spec"), [("w-2", "w-4", "old"), ("cp-2", "cp-4", "new")])
def test_run_says_which_spec_the_successor_gets(name: str, successor: str, spec: str) -> None:
    lab = Lab("cp", "w")
    lab.plan(successor, provision=200)
    run = replace_machine(lab, name, 3600)
    assert (run.exit, lab.urgent, pages(lab)) == (0, [], [])
    assert f"gets the {spec} spec" in run.log
    assert lab.machine(successor).up_to_date is (spec == "new")


@pytest.mark.parametrize(
    ("name", "provider"),
    [
        *(("cp-1", provider) for provider in PROVIDERS),
        ("w-1", "talos"),
        pytest.param("w-1", COMMUNITY, marks=pytest.mark.deep),
        pytest.param("w-1", KUBEADM, marks=pytest.mark.deep),
    ],
)
def test_no_controller_can_use_the_go_ahead(name: str, provider: str) -> None:
    lab = Lab("cp", "w", provider=provider)
    person = attend(lab, name, deletes=False)
    lab.on_grant(lambda: [lab.trigger_reconcile(pool) for pool in ("cp", "w")], delay=10)
    lab.run(replaceMachine=name).refused("go-ahead")
    assert (person.read_at < lab.seconds, lab.removed) == (True, [])


@pytest.mark.parametrize("name", ["w-2", "cp-2"])
def test_hooks_run_for_the_named_machine_alone(name: str) -> None:
    lab = Hooked("cp", "w")
    assert replace_machine(lab, name, 3600).exit == 0
    assert [call for call in lab.order if call[1]] == [(BEFORE, name), (AFTER, name)]


def test_failing_check_holds_the_go_ahead_and_the_end() -> None:
    lab = Lab()
    lab.check(lambda: lab.seconds > 400 and (not lab.removed or lab.seconds > 900))
    assert replace_machine(lab, "w-2", 3600).exit == 0
    assert 400 < lab.granted_at("w-2") < 900 < lab.seconds


def test_schedule_is_skipped() -> None:
    lab = Lab("cp", "w")
    run = replace_machine(lab, "w-2", 3600, windows=CLOSED_WINDOW, **canary(beforeWorkers=True))
    assert (run.exit, run.suspensions, lab.removed) == (0, [], ["w-2"])


def test_run_succeeds_after_a_suspension_and_a_commit() -> None:
    lab = Hooked()
    lab.check(lambda: not lab.removed or lab.seconds > 5000)
    lab.at(4000, lambda: lab.commit("w"))
    run = replace_machine(lab, "w-2", 2 * 3600, queue=True)
    assert (run.exit, bool(run.suspensions), lab.removed) == (0, True, ["w-2"])


@pytest.mark.parametrize(("name", "other", "parameters"), [
    ("w-2", "w-1", {}), ("w-2", "cp-1", {}), ("cp-2", "cp-1", {"maxConcurrentUnavailable": "2"}),
])  # fmt: skip
def test_healthy_machine_stays_while_another_is_down(name: str, other: str, parameters: dict) -> None:
    lab = Lab()
    lab.break_node(other)
    assert replace_machine(lab, name, 3600, **parameters).exit != 0
    assert lab.grants == []


@pytest.mark.parametrize("name", ["w-2", "cp-2"])
def test_freed_host_is_rebooted(name: str) -> None:
    lab = Homelab()
    run = replace_machine(lab, name, 3600)
    assert (run.exit, lab.reboot_requests) == (0, {name: 1}), run.sentence


@pytest.mark.parametrize(("volume_on", "removed"), [("w-2", []), ("w-1", ["w-2"])])
def test_only_a_volume_of_the_named_machine_holds_it(monkeypatch, volume_on: str, removed) -> None:
    serve(World([*CP, *W]), monkeypatch).claim("data", {"local": {}} | on(volume_on))
    lab = Lab()
    run = replace_machine(lab, "w-2", 600, preconditions="localVolumes")
    assert (lab.removed, run.exit) == (removed, 0 if removed else None)


@pytest.mark.parametrize(("is_outdated", "missing", "removed"), [
    (False, "w-1", []), (True, "w-1", []), (True, "w-2", ["w-2"]),
])  # fmt: skip
def test_preconditions_concern_the_template_that_the_successor_gets(is_outdated: bool, missing: str, removed) -> None:
    lab = Probing()
    if is_outdated:
        lab.commit("w")
        lab.advance(5)
    lab.delete_template(missing, TALOS)
    run = replace_machine(lab, "w-2", 600)
    assert (lab.removed, bool(run.logged("missing-template"))) == (removed, not removed)


@pytest.mark.parametrize("pending", [(), ("w",)])
def test_successor_must_pass_the_node_test(pending: tuple[str, ...]) -> None:
    lab = Stack(*pending, workers={"w": 2})
    lab.apps.fail_test("dns", lambda _: "w-1" in lab.removed and lab.seconds < 30 * MINUTE)
    run = replace_machine(lab, "w-1", 3600)
    assert (run.exit, lab.removed, lab.seconds > 30 * MINUTE) == (0, ["w-1"], True)
    assert ("workloads" in permit_edits.status(lab)) is bool(pending)


def test_baseline_of_a_stopped_rollout_is_kept() -> None:
    lab = Stack("w")
    lab.run(until=lambda: lab.removed)
    lab.stop_run()
    lab.advance(5)
    began_at = permit_edits.status(lab)["workloads"]["readAt"]
    assert replace_machine(lab, "w-3", 3600).exit == 0
    assert permit_edits.status(lab)["workloads"]["readAt"] == began_at


def test_earlier_failure_still_needs_an_acknowledgement() -> None:
    lab = Lab("w")
    lab.plan("w-4", provision=400)
    assert lab.run().exit == 4
    lab.advance(400)
    assert replace_machine(lab, "cp-1", 3600).exit == 0
    lab.run().refused("last-run")
