"""A real and a simulated KubeadmControlPlane that get the same actions, and must then report the same."""

import json
import re
import time
from difflib import unified_diff
from threading import Event

from tests.support.simulator.kubeadm import SimulatedKubeadm
from tests.support.simulator.reading import Recording
from tests.system.cluster.gate.support import kubeadm
from tests.system.cluster.gate.support.lab import CP, Lab, version
from tests.system.cluster.gate.support.verdict import condition
from tests.system.cluster.support.management import Object

OF_THE_CONTROL_PLANE = ("EtcdClusterHealthy", "ControlPlaneComponentsHealthy", "RollingOut", "ScalingUp")
"""The conditions of a KubeadmControlPlane that the guards read."""
COUNTERS = ("replicas", "readyReplicas", "availableReplicas", "upToDateReplicas", "version")
RATE_LIMIT = 5
"""The longest time for which the controller defers a reconcile, in seconds."""


class Twins:
    """Machines are numbered from 1, in the order of their creation."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self._names = lab, lab.machines(CP)
        self.simulated = SimulatedKubeadm(len(self._names), version=version(CP, 0))
        self.recording = Recording(self.simulated, "cp")

    def upgrade(self) -> None:
        self.lab.commit(1, CP)
        self.simulated.upgrade(version(CP, 1))

    def scale(self, replicas: int) -> None:
        self.lab.change(CP, {"replicas": replicas})
        self.simulated.scale(replicas)

    def use_template_that_never_joins(self) -> None:
        kubeadm.use_machine_template(self.lab, "broken", joins=False)
        self.simulated.use_template_that_never_joins()

    def permit(self, number: int) -> None:
        """Replace the permits with one for this machine, and end the controller's back-off."""
        lab = self.lab
        head = lab.management.get("machines", self._names[number - 1], lab.namespace)["metadata"]
        patch = json.dumps({"status": {"permits": [{"kind": "Machine", "name": head["name"], "uid": head["uid"]}]}})
        name = lab.exported["RolloutPermit"]["metadata"]["name"]
        lab.kubectl("patch", "rolloutpermit", name, "--subresource=status", "--type=merge", "-p", patch)
        Event().wait(1)  # for admission's cache
        lab.wake_controllers()
        self.simulated.permit(number)
        self.simulated.wake()

    def annotate(self, number: int, key: str, value: str | None) -> None:
        self.lab.annotate("machines", self._names[number - 1], key, value)
        self.simulated.annotate(number, key, value)

    def set_node(self, number: int, ready: str) -> None:
        kubeadm.set_node_condition(self.lab, self._names[number - 1], "Ready", ready)
        self.simulated.set_node(number, ready)

    def delete_by_hand(self, number: int) -> None:
        kubeadm.delete_by_hand(self.lab, self._names[number - 1])
        self.simulated.delete_by_hand(number)

    def assert_agree(self, *numbers: int) -> None:
        """Assert that both come to rest in the same state, in which the machines with these numbers exist."""
        self.simulated.advance(120)
        expected = _view(*self.simulated.read())
        assert [*expected["machines"]] == [f"cp-{number}" for number in numbers]
        deadline = time.monotonic() + 90
        while self._real() != expected and time.monotonic() < deadline:
            Event().wait(1)
        _assert_same(self._real(), expected)
        self.lab.assert_held(RATE_LIMIT + 1)
        _assert_same(self._real(), expected)

    def real_counts(self) -> list[tuple[int, int, int]]:
        """Return the real (deleting, notReady, machines) counts so far, as `recording` has the simulated ones."""
        counts: list[tuple[int, int, int]] = []
        for machines in (state.machines for state in self.lab.judge.states()):
            deleting = sum("deletionTimestamp" in each["metadata"] for each in machines)
            now = deleting, sum(condition(each, "Ready") != "True" for each in machines), len(machines)
            if not counts or counts[-1] != now:
                counts.append(now)
        return counts

    def _real(self) -> Object:
        """Return the view of the real objects, with the simulator's names."""
        lab = self.lab
        machines = lab.management.list("machines", lab.namespace)
        self._names += [each["metadata"]["name"] for each in machines if each["metadata"]["name"] not in self._names]
        text = json.dumps([lab.management.get(lab.control_planes, CP, lab.namespace), machines])
        for number, name in enumerate(self._names, 1):
            text = text.replace(name, f"cp-{number}")
        return _view(*json.loads(text.replace("DevMachine", "MetalMachine")))


def _assert_same(real: Object, simulated: Object) -> None:
    texts = (json.dumps(each, indent=1, sort_keys=True).splitlines() for each in (real, simulated))
    assert real == simulated, "\n".join(unified_diff(*texts, "real", "simulated", lineterm=""))


def _view(control_plane: Object, machines: list[Object]) -> Object:
    """Return what the controller writes and the guards read."""
    status, generation = control_plane["status"], control_plane["metadata"]["generation"]
    current = [each["type"] for each in status["conditions"] if each["observedGeneration"] == generation]
    return {
        "counters": {name: status[name] for name in COUNTERS},
        "conditions": _conditions(control_plane, OF_THE_CONTROL_PLANE),
        "current conditions": [kind for kind in OF_THE_CONTROL_PLANE if kind in current],
        "generation is observed": status["observedGeneration"] == generation,
        "machines": dict(sorted((each["metadata"]["name"], _machine(each)) for each in machines)),
    }


def _machine(machine: Object) -> Object:
    gates = tuple(each["conditionType"] for each in machine["spec"]["readinessGates"])
    return {
        "version": machine["spec"]["version"],
        "hooks": sorted(key for key in machine["metadata"]["annotations"] if key.startswith("pre-terminate.")),
        # Without a Node, it depends on the infrastructure provider whether Ready is False or Unknown.
        "ready": condition(machine, "Ready") if "nodeRef" in machine.get("status", {}) else "no Node",
        "conditions": _conditions(machine, ("UpToDate", "Deleting", *gates)),
    }


def _conditions(item: Object, kinds: tuple[str, ...]) -> dict[str, tuple[str, str, str]]:
    """Return the status, reason and message of these conditions, with any providerID left out."""
    return {
        each["type"]: (each["status"], each["reason"], re.sub(r"\S+://\S+", "ID", each["message"]))
        for each in item.get("status", {}).get("conditions", [])
        if each["type"] in kinds
    }
