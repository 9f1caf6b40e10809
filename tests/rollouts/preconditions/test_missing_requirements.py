"""If the safeguards lack access or a tool, no machine goes, and one message lists all that is missing."""

from contextlib import nullcontext

import pytest

from guards.checks.session import WorkloadCluster
from guards.core.gate.preconditions.images import inconclusive_problem
from guards.probes import images
from guards.shared.workload_access import HEARTBEAT_ACCESS, KUBECONFIGS_SECRET
from tests.rollouts.workloads.stacks import HOUR, Stack
from tests.support.probes.served import TALOS, SimulatesReferences
from tests.support.rollouts.harness import CP, W
from tests.support.storage.cloudnativepg import World

pytestmark = pytest.mark.thorough

INSTALLER = "registry.invalid/talos/installer:v1"
EVERYTHING = {
    "preconditions": f"references,images,disruptionBudgets={KUBECONFIGS_SECRET},localVolumes,workloads,nodeTest",
    "allVolumes": "true",
}
CAUSES = (INSTALLER, "PodDisruptionBudgets", "volumes cannot be read", "the node test")
WAYS_OUT = ("capi-rollout connect", "missing-image/", "disruption-budget/", "-volume/", "nodeTest: false")


class Site(SimulatesReferences, Stack):
    def create_template(self, name, kind="MetalMachineTemplate"):
        super().create_template(name, kind)
        if kind == TALOS:
            spec = {"generateType": "worker", "strategicPatches": [f"machine: {{install: {{image: {INSTALLER}}}}}"]}
            self.templates[kind, name] = {"template": {"spec": spec}}


@pytest.fixture
def lab(monkeypatch):
    """Return a cluster with a held commit, whose registry gives no answer, and which has no node test."""
    monkeypatch.setattr(images, "find_image_problem", lambda *_: inconclusive_problem("", "no response in time"))
    lab = Site("cp", "w")
    lab.apps.node_test.delete()
    return lab


def assert_lists_everything(text):
    assert [each for each in (*CAUSES, *WAYS_OUT) if each not in text] == []


def test_unconnected_cluster_pages_once_and_at_once(lab):
    lab.readable = False
    lab.run(60, **EVERYTHING)
    (page,) = lab.urgent
    for part in (INSTALLER, "PodDisruptionBudgets", "volumes cannot be read", *WAYS_OUT[:-1]):
        assert part in page.text
    lab.advance(HOUR)
    assert (lab.grants, len(lab.urgent)) == ([], 1)


def test_kubeconfig_with_too_few_rights_leads_to_connect_in_the_same_message(lab, monkeypatch):
    earlier_account = World([*CP, *W]).account(HEARTBEAT_ACCESS)
    monkeypatch.setattr(WorkloadCluster, "session", lambda *_: nullcontext(earlier_account))
    lab.run(HOUR, **EVERYTHING)
    (page,) = lab.urgent
    assert lab.grants == []
    assert_lists_everything(page.text)
    assert_lists_everything(lab.advice())


def test_missing_right_to_read_disruption_budgets_alone_leads_to_connect(lab, monkeypatch):
    earlier_account = World([*CP, *W]).account(HEARTBEAT_ACCESS)
    monkeypatch.setattr(WorkloadCluster, "session", lambda *_: nullcontext(earlier_account))
    lab.run(HOUR, preconditions=f"disruptionBudgets={KUBECONFIGS_SECRET}")
    (page,) = lab.urgent
    assert lab.grants == []
    assert "capi-rollout connect" in page.text
    assert page.text.count("PodDisruptionBudgets cannot be read") == 1
