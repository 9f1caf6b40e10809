"""A successor must not be excluded from load balancers, unless its old Node was."""

import pytest

from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.workloads.stacks import MINUTE, Stack
from tests.support.simulator import permit_edits
from tests.support.workload_cluster import everywhere, is_upgraded

pytestmark = pytest.mark.thorough

LABEL = "node.kubernetes.io/exclude-from-external-load-balancers"
A_WHILE = 4 * MINUTE


class Labelled(Stack):
    """Some Nodes register with the label."""

    def __init__(self, where, *changed, **options):
        self.where, self.registered = where, set()
        super().__init__(*changed, **options)

    def workload_session(self):
        for host in set(self.apps.nodes) - self.registered:
            self.registered.add(host)
            host.labels |= {LABEL: ""} if self.where(host) else {}
        return super().workload_session()


def held():
    lab = Labelled(is_upgraded, "w", workers={"w": 2})
    lab.run(A_WHILE)
    lab.assert_held(["w-1"], f"kubectl label node w-3 {LABEL}-", f"workload/label/{LABEL}")
    return lab


def test_label_costs_one_machine_of_the_control_plane():
    lab = Labelled(is_upgraded, "cp")
    lab.run(2 * A_WHILE)
    lab.assert_held(["cp-1"], LABEL)


def test_hold_outlasts_a_stop_and_ends_with_the_waiver():
    lab = held()
    lab.rerun(A_WHILE)
    lab.assert_held(["w-1"], LABEL)
    lab.rerun(waive=f"workload/label/{LABEL}").succeeded()


def test_removing_the_label_lets_one_more_machine_go():
    lab = held()
    del lab.apps.hosts["w-3"].labels[LABEL]
    lab.rerun(A_WHILE)
    lab.assert_held(["w-1", "w-2"], f"kubectl label node w-4 {LABEL}-")


@pytest.mark.deep
def test_explain_still_offers_to_remove_the_label_once_no_run_is_active():
    lab = held()
    lab.stop_run()
    assert f"kubectl label node w-3 {LABEL}-" in Terminal(lab).run("capi-rollout explain --cluster homelab").text


def test_revert_finishes():
    lab = held()
    lab.change(lab.revert, "w").succeeded()


def test_stored_baseline_that_says_nothing_about_the_label_holds_nothing():
    lab = held()
    lab.stop_run()
    ((key, record),) = permit_edits.status(lab)["replacements"].items()
    permit_edits.patch(lab, replacements={key: record | {"baseline": record["baseline"] | {"loadBalanced": None}}})
    lab.run(A_WHILE)
    assert lab.removed == ["w-1", "w-2"]


@pytest.mark.parametrize("where", [everywhere, lambda host: not host.is_upgraded], ids=["kept", "lost"])
def test_label_that_the_old_node_had_holds_nothing(where):
    Labelled(where, "w", workers={"w": 2}).run().succeeded()


def test_label_that_is_set_after_a_successor_has_passed_holds_nothing():
    lab = Stack("w", workers={"w": 2})
    lab.on_removal("w-2", lambda: lab.apps.hosts["w-3"].labels.update({LABEL: ""}))
    lab.run().succeeded()
