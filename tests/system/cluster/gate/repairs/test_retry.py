"""An operator replaces a successor that is Ready but does not work, from the printed output alone."""

import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from subprocess import CompletedProcess

import pytest

from tests.system.cluster.gate.repairs.test_repair_runs import OWN_COMMAND
from tests.system.cluster.gate.support.hooked import LOGGED, calls, direct, hooks
from tests.system.cluster.gate.support.lab import CP, ENDED, WEB, Lab, NewLab, scope_of
from tests.system.cluster.gate.support.storage import CHECKED, set_storage
from tests.system.cluster.support.management import Object, Run, wait_for

pytestmark = pytest.mark.cluster("capi")


def offered_retry(lab: Lab, successor: str) -> list[Object]:
    """Return the steps of the one remedy of `explain` that names a machine. No remedy may be an override."""

    def offered() -> list[Object]:
        remedies = json.loads(lab.management.workflows("explain", "--site", str(lab.site), "-o", "json").stdout)[
            "remedies"
        ]
        assert not any(re.search("gate open|delete machine", each["command"]) for each in remedies), remedies
        return [each for each in remedies if "--data-exists-elsewhere" in each["command"]]

    (remedy,) = wait_for("a retry among the remedies", offered, 90, 3)
    assert (remedy["loss"], re.findall(r"--replace (\S+)", remedy["command"])) == ("data", [successor])
    return [*remedy["first"], remedy]


def assert_the_retry_leads(lab: Lab, successor: str) -> None:
    def leads() -> bool:
        advice = json.loads(lab.management.workflows("explain", "--site", str(lab.site), "-o", "json").stdout)
        return any(f"--replace {successor}" in remedy["command"] for remedy in advice["remedies"][:1])

    wait_for("the retry as the first remedy", leads, 90, 3)
    assert "To finish the revert, which can lose data:" in lab.cli("explain")


def take(lab: Lab, steps: list[Object]) -> Run:
    """Take each step, and return the run that the last one starts."""
    *first, submit = steps
    for step in first:
        if taken_down := re.search(r"take (\S+) down", step["text"]):
            lab.set_node(taken_down[1], "broken")
        elif step["command"].startswith("kubectl"):
            lab.execute(step["command"])
        else:
            lab.cli(*words(step["command"]))
    created = lab.cli(*words(submit["command"]), "--yes", "-o", "name")
    return Run(lab.management, created.strip().split("/")[-1], lab.namespace)


def words(command: str) -> list[str]:
    return shlex.split(re.sub(f"^{OWN_COMMAND}", "", command))


def assert_only_permits(lab: Lab, first: list[str]) -> None:
    assert [each.machine for each in lab.seen.departures][: len(first)] == first
    assert {each.authority for each in lab.seen.departures} == {"permit"}


def assert_only_the_operator_sees_the_log(lab: Lab, watch: CompletedProcess[str]) -> None:
    shown = watch.stdout + watch.stderr
    print(shown)
    assert (watch.returncode, shown.count("hook note failed"), shown.count(f"  | {LOGGED}")) == (3, 1, 1)
    assert len(shown.splitlines()) <= 30
    assert not re.search("unknown|argo=true|exit status|\x1b", shown)
    assert f"  | {LOGGED}" in lab.cli("explain")
    stored = lab.kubectl("get", "events,workflows,leases,rolloutpermits", "-o", "json")
    assert "WorkflowNodeFailed" in stored
    assert LOGGED not in stored


@pytest.mark.deep
def test_hook_that_fails_on_the_successor_is_deferred_after_a_revert(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=hooks("afterMachine"))
    direct(lab, afterMachine="fail")
    lab.commit(1, WEB)
    failed = lab.submit("workers")
    with ThreadPoolExecutor() as threads:
        watch = threads.submit(lab.management.workflows, "watch", "--site", str(lab.site))
        lab.finish(failed, 3, "hook")
    assert_only_the_operator_sees_the_log(lab, watch.result())
    first, (kept, successor) = lab.seen.departures[0].machine, lab.machines(WEB)
    revert = offered_retry(lab, successor)[0]["text"]
    assert re.search(rf"revert MachineDeployment {WEB} to (version|\w+Template) \S+", revert)
    assert "MachineSet" not in revert

    lab.commit(0, WEB)
    assert_the_retry_leads(lab, successor)
    retry = take(lab, offered_retry(lab, successor))
    lab.until(retry, "the removal of the successor", lambda: len(lab.seen.departures) == 2)
    direct(lab)
    lab.finish(retry)
    assert_only_permits(lab, [first, successor])
    assert (lab.available(WEB, 0), lab.machines(WEB)[0]) == (2, kept)
    told = [(each["machine"], each["successor"]) for each in calls(lab, retry)]
    assert sorted(told) == sorted([(first, lab.machines(WEB)[1]), (successor, lab.machines(WEB)[1])])


@pytest.mark.deep
@pytest.mark.parametrize("pool", [WEB, CP])
def test_failing_check_is_deferred_after_a_correction(new_lab: NewLab, pool: str) -> None:
    """After a correction, Cluster API asks for the healthy worker, so a worker's remedy begins with a revert."""
    lab = new_lab({CP: 3, WEB: 2} if pool == CP else {CP: 1, WEB: 2}, settings=CHECKED)
    set_storage(lab, "ok")
    lab.commit(1, pool)
    run = lab.submit(scope_of(pool))
    first = lab.until(run, "a removal", lambda: lab.seen.departures)[0].machine
    set_storage(lab, "no disk on the successor")
    lab.until(run, "the successor", lambda: lab.available(pool, 1) == 1, 300)
    lab.reported(run, "no disk on the successor")
    successor = lab.machines(pool)[-1]

    lab.commit(2, pool)
    if pool == WEB:  # a run follows a new spec of the control plane, so that remedy stops it
        wait_for("the end of the first run", lambda: run.phase in ENDED, 120, 2)
    steps = offered_retry(lab, successor)
    if pool == WEB:
        assert f"revert MachineDeployment {WEB} to " in steps[0]["text"]
        lab.commit(0, WEB)
        assert_the_retry_leads(lab, successor)
        steps = offered_retry(lab, successor)
    retry = take(lab, steps)
    lab.until(retry, "the removal of the successor", lambda: len(lab.seen.departures) == 2, 300)
    lab.until(retry, "the next successor", lambda: lab.seen.down == 0 and successor not in lab.machines(pool), 300)
    lab.assert_held()
    set_storage(lab, "ok")
    lab.finish(retry)
    assert_only_permits(lab, [first, successor])
    assert lab.available(pool, 2 if pool == CP else 0) == len(lab.machines(pool))


@pytest.mark.deep
def test_worker_is_taken_down_if_no_revert_makes_cluster_api_ask_for_it(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 3}, settings=CHECKED | {"parameters": {"repairAfter": "40s"}})
    set_storage(lab, "ok")
    for revision in (1, 2):  # a stop after each machine leaves three MachineSets with one machine each
        lab.commit(revision, WEB)
        run = lab.submit("workers")
        lab.until(run, "a removal", lambda count=revision: len(lab.seen.departures) == count, 300)
        lab.cli("stop")
        wait_for("the successor", lambda at=revision, its=run: lab.available(WEB, at) == 1 and its.phase in ENDED, 300)
    set_storage(lab, "no disk on the successor")
    departed, successor = [each.machine for each in lab.seen.departures], lab.machines(WEB)[-1]
    lab.commit(3, WEB)

    steps = offered_retry(lab, successor)
    assert f"take {successor} down" in steps[0]["text"]
    retry = take(lab, steps)
    lab.until(retry, "the removal of the successor", lambda: len(lab.seen.departures) == 3, 400)
    set_storage(lab, "ok")
    lab.finish(retry)
    assert_only_permits(lab, [*departed, successor])
    assert lab.available(WEB, 3) == 3
