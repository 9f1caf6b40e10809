"""An operator gets a cluster that is over its budget back from the printed output alone, with no override."""

import re
import shlex
import time
from datetime import datetime
from threading import Event

import pytest

from tests.system.cluster.gate import test_protection
from tests.system.cluster.gate.support.lab import CP, DB, WEB, Lab, NewLab
from tests.system.cluster.support.management import Object, Run, wait_for_lab

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

settings = test_protection.settings
OWN_COMMAND = r"(?:capi-rollout|\S*python -m workflows) "
STEP = re.compile(rf"(?:kubectl |{OWN_COMMAND})[^;\[\n]+|set replicas of MachineDeployment \w+ to \d+")


def follow(lab: Lab, advice: str) -> Run:
    """Take the steps of the advice up to its first `submit`, and return that run."""
    for step in STEP.findall(advice):
        assert not re.search("gate open|delete machine", step)
        words = shlex.split(re.sub(f"^{OWN_COMMAND}", "", step))
        if words[0] == "set":
            lab.change(words[4], {"replicas": int(words[-1])})
        elif words[0] == "kubectl":
            lab.execute(step)
        elif words[0] == "submit":
            words += ["--yes"] if "--replace" in words else []
            return Run(lab.management, lab.cli(*words, "-o", "name").strip().split("/")[-1], lab.namespace)
        else:
            lab.cli(*words, *(["--yes"] if words[:2] == ["gate", "skip"] else []))
    raise AssertionError(f"no run is offered: {advice}")


def advice_for_a_lost_host(explanation: str) -> str:
    """Return the text from that remedy on, with the `--replace` command in place of a reference to it."""

    def command(reference: re.Match[str]) -> str:
        return "\n" + re.search(rf"(?m)^.* --replace {reference[1]}( .*)?$", explanation)[0] + "\n"

    advice = explanation[explanation.index("If the host of") :]
    return re.sub(r"remove\s+(\S+)\s+with\s+the\s+command", command, advice)


def outlast_the_founding(lab: Lab) -> None:
    """Wait until a new Machine can be told from one of a cluster that has just been restored."""
    conditions = (each for machine in lab.seen.machines for each in machine["status"]["conditions"])
    oldest = min(datetime.fromisoformat(each["lastTransitionTime"]) for each in conditions if each["type"] == "Ready")
    Event().wait(max(0, oldest.timestamp() + 33 - time.time()))


def test_new_pool_that_never_boots_is_replaced_after_its_corrected_commit(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, DB: 0})
    outlast_the_founding(lab)
    lab.plan_births(DB, {"node": "broken"})
    lab.change(DB, {"replicas": 3})
    wait_for_lab("three Nodes", lambda: sum("nodeRef" in each.get("status", {}) for each in lab.seen.machines) == 4)
    unborn = lab.machines(DB)
    lab.plan_births(DB, None)
    lab.commit(1, DB)

    ordinary = lab.submit("workers")
    announcement = lab.printed(ordinary, r"waiting for .* at most until \d\d:\d\d UTC.*--repair.*")
    assert all(name in announcement for name in unborn)
    assert lab.seen.grants == []

    lab.finish(follow(lab, announcement))
    assert sorted(each.machine for each in lab.seen.departures) == sorted(unborn)
    assert {each.authority for each in lab.seen.departures} == {"permit"}
    assert lab.available(DB, 1) == len(lab.machines(DB)) == 3


def test_three_lost_hosts_are_scaled_away_under_strict(new_lab: NewLab, settings: Object) -> None:
    more = {"protect": "strict", "soak": "10s", "parameters": {"repairAfter": "30s"}}
    lab = new_lab({CP: 1, WEB: 5}, settings=settings | more)
    lost = lab.machines(WEB)[-3:]
    for machine in lost:
        lab.set_node(machine, "off")
    wait_for_lab("the Nodes to be reported", lambda: lab.seen.down == 3)
    Event().wait(35)

    run = lab.submit("workers")
    lab.finish(run, 3)
    assert lab.seen.grants == []
    for _ in lost:
        lab.finish(follow(lab, advice_for_a_lost_host(lab.cli("explain"))))
    assert sorted(each.machine for each in lab.seen.departures) == sorted(lost)
    assert {each.authority for each in lab.seen.departures} == {"permit"}
    assert lab.available(WEB, 0) == len(lab.machines(WEB)) == 2
