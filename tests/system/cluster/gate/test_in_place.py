"""In-place updates of workers by the real Cluster API core, through a runtime extension."""

import json
import math
import re

import pytest

from tests.system.cluster.gate.support.extension import WAITING, updating_in_place
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab, version
from tests.system.cluster.gate.support.verdict import condition, is_updating, pool_of
from tests.system.cluster.support.management import wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
SETTLE_SECONDS = 90 - 5
"""The settle time between in-place updates, minus 5 s for timestamp rounding and watch delay."""


def commit(lab: Lab, revision: int) -> None:
    """Switch the workers to a new TalosConfigTemplate with the same spec, because these TalosConfigs are immutable."""
    template = lab.management.get("talosconfigtemplates", f"{CLUSTER}-workers-1", lab.namespace)
    metadata = {"name": f"revision-{revision}", "namespace": lab.namespace}
    lab.management.apply(json.dumps(template | {"metadata": metadata}))
    lab.change(WEB, {"template": {"spec": {"bootstrap": {"configRef": {"name": metadata["name"]}}}}})


def assert_updated(lab: Lab, machines: list[str]) -> None:
    """Assert that the same Machines were updated in place, and that each permit waited for the settle time."""
    assert lab.seen.violations() == []
    assert lab.machines(WEB) == machines
    assert all(each.in_place for each in lab.seen.departures)
    assert {condition(each, "UpToDate") for each in lab.seen.machines if pool_of(each) == WEB} == {"True"}
    assert len(lab.seen.grants) == len(lab.seen.departures)
    assert all(each.at - each.recovered_at >= SETTLE_SECONDS for each in lab.seen.grants[1:] if each.recovered_at)


def test_in_place_update_starts_only_with_a_run_and_updates_one_machine_at_a_time(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    machines = lab.machines(WEB)
    with updating_in_place(lab) as extension:
        commit(lab, 1)
        lab.assert_held(10)
        assert extension.started == {}
        run = lab.submit("workers")
        lab.finish(run)
    assert_updated(lab, machines)
    assert len(lab.seen.departures) == 2
    assert "[unpermitted]" not in lab.log(run)
    (listed,) = json.loads(lab.cli("runs", "-o", "json"))
    assert (listed["replaced"], listed["updated"]) == (0, 2)
    assert "2 updated in place" in lab.cli("report", run.name)


def test_failed_in_place_update_affects_only_one_machine_and_is_reported(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    with updating_in_place(lab) as extension:
        extension.failing = True
        commit(lab, 1)
        run = lab.submit("workers", "--workers-timeout", "30s")
        lab.finish(run, 4, "update-failed")
        lab.assert_held(5)
        (failed,) = filter(is_updating, lab.seen.machines)
    reported = next(each for each in failed["status"]["conditions"] if each["type"] == "Updating")
    assert f"Machine {failed['metadata']['name']}: {reported['reason']}: {reported['message']}" in run.message
    assert len(lab.seen.departures) == 1
    assert lab.seen.violations() == []


def test_run_times_out_if_the_kubelet_still_has_its_old_version_after_an_in_place_update(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    with updating_in_place(lab):
        lab.commit(1, WEB)
        run = lab.submit("workers", "--workers-timeout", "30s")
        lab.finish(run, 4, "in-place")
    assert version(WEB, 0) in run.message
    assert len(lab.seen.departures) == 1


def test_a_second_commit_during_an_update_needs_a_new_run_and_new_permits(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    machines = lab.machines(WEB)
    with updating_in_place(lab) as extension:
        extension.seconds = math.inf
        commit(lab, 1)
        first = lab.submit("workers")
        lab.printed(first, WAITING)
        commit(lab, 2)
        lab.finish(first, 3, "new-run")
        second = lab.submit("workers")
        lab.printed(second, WAITING)
        assert len(lab.seen.departures) == 1
        extension.seconds = 5
        lab.finish(second)
    assert_updated(lab, machines)
    twice = lab.seen.departures[0].machine
    assert sorted(each.machine for each in lab.seen.departures) == sorted([twice, *machines])


def test_brake_command_pauses_a_machine_whose_in_place_update_hangs(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, enforce=False)
    with updating_in_place(lab) as extension:
        extension.seconds = math.inf
        commit(lab, 1)
        run = lab.submit("workers", "--workers-timeout", "10s").ended()
        assert run.exit == 4, run.message
        assert WAITING in run.message, run.message
        assert "[in-place]" in lab.log(run), run.message
        (hung,) = (each["metadata"]["uid"] for each in lab.seen.machines if is_updating(each))

        def wait_until_paused(status: str) -> None:
            wait_for(f"Paused to be {status}", lambda: condition(lab.seen.objects[hung], "Paused") == status)

        try:
            for verb, status in (("brake", "True"), ("release", "False")):
                lab.cli(verb, "--yes")
                wait_until_paused(status)
            lab.execute(re.findall(r"Brake: (.+) \(release", run.message)[0])
            wait_until_paused("True")
            extension.seconds = 0
            lab.assert_held(10)
            assert is_updating(lab.seen.objects[hung])
        finally:  # a paused Cluster cannot be deleted
            lab.kubectl("annotate", "machinedeployments,machinesets,machines", "--all", "cluster.x-k8s.io/paused-")
            lab.kubectl("patch", "cluster", "lab", "--type=merge", "-p", '{"spec":{"paused":false}}')
        wait_for("the update to finish", lambda: not is_updating(lab.seen.objects[hung]))
