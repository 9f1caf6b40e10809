"""Tests of hooks in rare situations: failed per-machine pods, changed settings, memoized resubmits and orphaned
Machines.
"""

import base64
import copy
import json

import pytest

from guards.shared.argo.hooks import Phase
from guards.shared.argo.stages import Stage
from guards.shared.messages.refusal import Refusal, encode_refusal
from guards.shared.messages.remedies import safe_remedy
from guards.simulator.controllers import machine_status
from tests.support.hooks.argo import AFTER, BEFORE, END, START, Hooked, HookedRun
from tests.support.rollouts.lab import HOUR
from tests.support.rollouts.watched import inputs
from workflows.rehearse import rounds

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def stores(monkeypatch, *hooks):
    """Make the Workflow list these hook templates in status.storedWorkflowTemplateSpec."""
    usual = HookedRun.publish

    def publish(self, phase="Running"):
        usual(self, phase)
        names = [{"name": each} for each in ("rounds", "wait", "waiting", *hooks)]
        self.cluster.find("Workflow", self.name).body["status"]["storedWorkflowTemplateSpec"] = {"templates": names}

    monkeypatch.setattr(HookedRun, "publish", publish)


def gate_waits_for_hook(lab, name, monkeypatch):
    usual = machine_status.machine_conditions

    def conditions(machine, *a):
        closed = {"Ready": ("False", "NotReady", "* StorageReady: syncing"), "Available": ("False", "NotReady", "")}
        done = any(c.ok and c.values["successor"] == name for c in lab.called(AFTER))
        return usual(machine, *a) | (closed if machine.name == name and not done else {})

    monkeypatch.setattr(machine_status, "machine_conditions", conditions)


@pytest.mark.parametrize(("pool", "n"), [("w", 3), ("cp", 1)])
def test_next_run_retries_a_failed_after_machine_hook_although_the_new_machine_is_not_ready_yet(pool, n, monkeypatch):
    lab = Hooked(pool)
    gate_waits_for_hook(lab, f"{pool}-{n + 3}", monkeypatch)
    lab.fail(AFTER, f"{pool}-{n}")
    assert lab.run().exit == 3
    lab.advance(4 * HOUR)
    lab.following(AFTER, lab.after, 5, lab.refresh_all)
    run = lab.run()
    assert [c.ok for c in lab.called(AFTER, f"{pool}-{n}")] == [False, True], run.sentence


def test_run_fails_if_the_pod_that_displays_a_machines_replacement_in_argo_fails_permanently(monkeypatch):
    stage = "replace"
    lab, usual, done = Hooked("w", workers={"w": 1}), HookedRun._run_round_pod, []

    def pod(self, parent, step, template, step_index, **given):
        if given.get("stage") == stage and not done:
            done.append(1)
            node = self._add_node(parent, stage, "Pod", template)
            yield 2
            self._end_node(node, False, message="main: Error (exit code 1)")
            return None
        return (yield from usual(self, parent, step, template, step_index, **given))

    monkeypatch.setattr(HookedRun, "_run_round_pod", pod)
    run = lab.run(3 * HOUR, pollInterval="2m")
    run.refused("hook")


def test_before_machine_hook_that_fails_after_the_maintenance_window_closed_still_fails_the_run():
    lab = Hooked("w")
    lab.seconds_of[BEFORE] = 1000
    lab.fail(BEFORE)
    run = lab.run(3000, windows="00:00 15m", pollInterval="2m")
    assert [c.ok for c in lab.called(BEFORE)] == [False]
    assert run.exit == 3


@pytest.mark.parametrize("phase", [BEFORE, AFTER])
def test_run_fails_if_a_hook_is_added_to_the_settings_while_it_is_running(phase, monkeypatch):
    """In a large fleet, the `hooks` setting is read from a live ConfigMap, but a running Workflow keeps the steps that
    it started with.
    """
    lab = Hooked("w", workers={"w": 1}, hooks={"": {phase: ["old"]}})
    usual = HookedRun._run_hooks
    stores(monkeypatch, Phase(phase).template_of("old"))

    def hooks(self, parent, phase, encoded):
        known = {k: v for k, v in json.loads(base64.b64decode(encoded)).items() if k == "old"}
        before = set(self.nodes)
        run = usual(self, parent, phase, base64.b64encode(json.dumps(known).encode()).decode())
        first = next(run)
        self.nodes[min(set(self.nodes) - before, key=int)]["inputs"] = inputs(call=encoded)
        yield first
        return (yield from run)

    monkeypatch.setattr(HookedRun, "_run_hooks", hooks)
    run = lab.run(hooks=json.dumps({"": {phase: ["old", "new"]}}))
    run.refused("new-run")
    assert lab.removed == []


def test_run_fails_if_a_hook_was_configured_after_its_workflow_started_and_so_cannot_be_executed(monkeypatch):
    lab = Hooked("w", workers={"w": 1}, hooks={"": {BEFORE: ["new"]}})
    stores(monkeypatch)
    monkeypatch.setitem(rounds._HOOKS_BEFORE, Stage.REPLACE, ())
    run = lab.run(3 * HOUR, pollInterval="2m")
    run.refused("new-run")


def copied(run, new):
    """Copy the finished per-machine Argo nodes of `run` into `new`, as `argo resubmit --memoized` does."""
    keep = {k: copy.deepcopy(n) for k, n in run.nodes.items() if "].rounds[" in n["name"]}
    for n in keep.values():
        n["name"] = n["name"].replace(run.name, new.name)
        n["id"], n["boundaryID"] = "old" + n["id"], "old" + n["boundaryID"]
    new.nodes |= {"old" + k: n for k, n in keep.items()}


def test_before_rollout_hook_runs_again_when_a_run_is_resubmitted_with_argos_memoized_option():
    lab = Hooked("w", workers={"w": 2})
    lab.fail(BEFORE, "w-2")
    first = lab.run()
    assert (first.exit, lab.order[-1]) == (3, (END, ""))
    lab.advance(3 * HOUR)
    second = lab.start()
    copied(first, second)
    second.execute(HOUR)
    assert [c.values["run"] for c in lab.called(START)] == ["run-1", "run-2"], lab.judge.violations


def test_after_rollout_hook_runs_once_although_the_lifecycle_hook_concludes_the_run_again():
    lab = Hooked("w", workers={"w": 1})
    run = lab.run()
    run.after_rollout("run-1.hooks.cut-short")
    assert len(lab.called(END)) == 1


class Orphaning(Hooked):
    """A cluster that simulates `kubectl delete machinedeployment w --cascade=orphan`, whose Machines keep running."""

    orphaned = False

    def _render(self, record):
        item = super()._render(record)
        if self.orphaned and record.kind == "MachineSet" and record.name.startswith("w"):
            item = copy.deepcopy(item)
            item["metadata"].pop("ownerReferences", None)
        if self.orphaned == "deleted" and record.kind == "MachineDeployment" and record.name == "w":
            item = copy.deepcopy(item)
            item["spec"]["clusterName"] = "other"
            item["metadata"].get("labels", {})["cluster.x-k8s.io/cluster-name"] = "other"
        return item

    def begin(self, phase, name, values):
        if phase == AFTER and self.machine(values["machine"]):
            self.early = [*getattr(self, "early", []), (values["machine"], values["successor"], values["prepared"])]
            values = values | {"machine": "(still there)", "prepared": ""}
        return super().begin(phase, name, values)


@pytest.mark.parametrize("how", ["deleted", "owner reference lost and restored"])
def test_after_machine_hook_never_runs_for_an_orphaned_machine_that_still_exists(how):
    lab = Orphaning("w", workers={"w": 3, "z": 1})
    lab.stall("w")
    lab.run(until=lambda: lab.grants)
    lab.stop_run()
    lab.orphaned = how
    if how != "deleted":
        lab.after(
            60, lambda: (setattr(lab, "orphaned", False), [lab.touch(s) for s in lab.records_of_kind("MachineSet")])
        )
    run = lab.rerun(400)
    assert getattr(lab, "early", []) == [], (lab.removed, run.exit, run.sentence)


@pytest.mark.parametrize("pool", ["w", "cp"])
def test_replacement_machine_gets_no_permit_while_the_after_machine_hook_is_running(pool, monkeypatch):
    lab = Hooked(pool, hooks={"": {AFTER: ["purge"]}})
    gate_waits_for_hook(lab, f"{pool}-4", monkeypatch)
    lab.seconds_of[AFTER] = 250
    lab.during(AFTER, lab.after, 5, lab.revert, pool)
    run = lab.run(700)
    first = lab.called(AFTER)[0]
    assert not [g for g in lab.grants if first.started < g.at < first.ended], (
        first,
        [(g.at, g.machines) for g in lab.grants],
        run.sentence,
    )


def test_run_fails_before_any_permit_if_hooks_are_configured_for_a_misspelled_pool_name():
    lab = Hooked("w", hooks={"workers/ww": {BEFORE: ["record"]}})
    run = lab.run()
    run.refused("hook")
    assert "MachineDeployment ww" in run.sentence
    assert lab.grants == []


def test_run_that_a_storage_step_fails_offers_its_remedies_first_and_still_the_new_run(monkeypatch):
    fix, usual = safe_remedy("restart the operator", "kubectl restart"), HookedRun._end_node

    def end(self, node, ok, **fields):
        refusal = {"outputs": inputs(refusal=encode_refusal(Refusal("no disk", (fix,))))}
        usual(self, node, ok, **fields | ({} if ok or node["type"] != "Pod" else refusal))

    monkeypatch.setattr(HookedRun, "_end_node", end)
    lab = Hooked()
    lab.change_pool_spec("w", version="v1.33.0")
    lab.advance(3)
    lab.fail(AFTER)
    run = lab.run()
    assert "failed (no disk)" in run.sentence
    assert run.sentence.index("next: restart the operator: kubectl restart") < run.sentence.index("then start a run")
    assert len(lab.records) == 1
