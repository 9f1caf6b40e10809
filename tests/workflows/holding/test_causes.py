"""A cause from "Pools that the gate does not hold" (docs/providers.md) turns a live gate into one that is down."""

import pytest

from guards.exits import Exit
from tests.support.plan.enforced import GATED, change
from tests.support.verify.trees import said
from tests.workflows.holding.test_gaps import KUBEADM, TREES, earlier_policy, policy_for, release
from tests.workflows.holding.test_gaps import installed as installed
from workflows.plan.document import of_files

pytestmark = pytest.mark.thorough


def unhook_one_member(cluster):
    machine = cluster.simulation.machines(cluster.simulation.control_plane)[-1]
    machine.annotations = {}
    cluster.simulation.touch(machine)


def remove_policy(cluster):
    cluster.remove("ValidatingAdmissionPolicy", "capi-rollout-gate")
    cluster.simulation.admission.has_binding = False  # the simulator does not read the stored policy


CAUSES = {
    "old release": ("talos", release("0.5.9")),
    "new prerelease": ("talos", release("0.7.0-alpha.0")),
    "one member without the hook": ("kubeadm", unhook_one_member),
    "no policy": ("talos", remove_policy),
    "policy of another cluster": ("talos", policy_for(name="homelab-2")),
    "policy of an earlier release": ("kubeadm", earlier_policy),
    "policy that exempts workers": ("talos", policy_for(exempt={"machineDeployments": ["homelab-workers"]})),
}
MAIN_CAUSES = (
    "new prerelease",
    "one member without the hook",
    "no policy",
    "policy of another cluster",
    "policy that exempts workers",
)


@pytest.mark.parametrize(
    "cause", [*MAIN_CAUSES, *(pytest.param(each, marks=pytest.mark.deep) for each in CAUSES if each not in MAIN_CAUSES)]
)
def test_status_says_gate_down_and_plan_fails(run, installed, cause):
    provider, edit = CAUSES[cause]
    cluster = installed(provider, **KUBEADM if provider == "kubeadm" else {})
    assert "gate live" in run("status").stdout
    edit(cluster)
    assert "gate down" in run("status").output
    assert run("plan").exit_code == Exit.REFUSED


@pytest.mark.parametrize("case", ["sound", *TREES])
def test_cause_in_git_fails_although_no_machine_changes(tmp_path, case):
    plan = of_files(change(tmp_path, GATED, {"lab/all.yaml": TREES.get(case, GATED)}))
    assert bool(plan.exit) is (case in TREES)
    assert (("gate", "error") in said(tmp_path)) is (case in TREES)
