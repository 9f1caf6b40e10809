"""A Kubernetes minor upgrade with a feature gate that the new kubelet no longer knows costs no machine."""

import threading
from collections.abc import Iterator

import pytest

from ci.cluster.kind.offline import upgradable
from ci.cluster.nodes import lab as nodes
from ci.cluster.settings import pins
from guards.judge import flag_table
from guards.shared.versions import parse_minor_version
from tests.system.nodes.lab import Kubectl, Lab, holds, wait_for

pytestmark = pytest.mark.nodes
OLD, NEW = pins()["K8S_PREVIOUS_VERSION"], pins()["K8S_VERSION"]
GATE = min(name for name, since in flag_table.REMOVED_GATES.items() if since == parse_minor_version(NEW))
HELD = 20
"""Seconds for which the machines are watched after the refusal. The controller retries its removal meanwhile."""


@pytest.fixture
def lab(outdated_lab: Lab) -> Iterator[Lab]:
    """Yield the cluster with a gate, then revert the commit and uninstall. One that lost a machine is removed."""
    lab, system = outdated_lab, Kubectl(outdated_lab.workload.kubeconfig, "kube-system")
    machines, spec = lab.machines().keys(), lab.management.get(lab.control_plane)["spec"]
    stored, site = system.get("configmap/kubeadm-config")["data"], (lab.folder / "rollout.yaml").read_text()
    lab.install(references=True)
    yield lab
    if lab.machines().keys() != machines or lab.leaving():
        nodes.remove(lab.name)
        return
    lab.management.patch(lab.control_plane, {"spec": spec})
    lab.wait_until_settled()
    # The controller writes the new version there before it asks for the first machine.
    system.patch("configmap/kubeadm-config", {"data": stored})
    lab.management("delete", f"devmachinetemplate/{lab.name}-{NEW}", "--ignore-not-found")
    lab.uninstall()
    (lab.folder / "rollout.yaml").write_text(site)
    assert lab.is_as_created_from(upgradable.PREVIOUS)


def test_an_upgrade_with_a_removed_kubelet_gate_is_refused_and_no_machine_goes(lab: Lab) -> None:
    before = lab.machines()
    joining = lab.management.get(lab.control_plane)["spec"]["kubeadmConfigSpec"]["joinConfiguration"]
    joining["nodeRegistration"]["kubeletExtraArgs"].append({"name": "feature-gates", "value": f"{GATE}=true"})
    lab.upgrade_control_plane(upgradable.CURRENT, NEW, kubeadmConfigSpec={"joinConfiguration": joining})
    wait_for(
        "the control plane is outdated", lambda: not any(holds(m, "UpToDate") for m in lab.machines("cp").values())
    )

    for command in ("capi-rollout plan", "capi-rollout submit --watch"):
        refused = lab.shell(command)
        assert refused.wait() == 3
        assert GATE in refused.output
        assert "removed-flag" in refused.output
    explained = lab.shell("capi-rollout explain")
    explained.wait()
    assert f"removed-flag/kubelet/{GATE}" in explained.output
    threading.Event().wait(HELD)
    assert (lab.machines().keys(), lab.leaving()) == (before.keys(), [])
    assert [each["status"]["nodeInfo"]["kubeletVersion"] for each in lab.workload.get("nodes")] == [OLD] * 6
