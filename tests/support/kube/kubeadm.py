"""A fake kubeadm cluster with three control-plane machines and three workers, as API objects for the production
Observer.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import Mock

from guards.core.gate.plan import permits_to_grant
from guards.core.lease_state import LeaseState
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import preflight
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.capi.observe import Observer
from guards.kube.errors import NotServed
from guards.kube.ports import Object
from guards.parameters import Parameters, Scope
from tests.support.kube import wire
from tests.support.kube.plain import Plain

NOW = datetime(2026, 1, 2, tzinfo=UTC)
OLD, NEW = "v1.35.0", "v1.35.1"
HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/kcp-cleanup"
GROUP = "controlplane.cluster.x-k8s.io"


class Kubeadm(Plain):
    """A fake kubeadm cluster, converged at version OLD. Control-plane machines cp-1 to cp-3 are oldest first."""

    def __init__(self, api: str = "v1beta2") -> None:
        self.api = api
        self.cluster = wire.cluster(api)
        self.cluster["spec"]["controlPlaneRef"]["kind"] = "KubeadmControlPlane"
        self.kcp, self.workers, self.set = self._kcp(), wire.deployment(api), wire.machine_set(api)
        permit = {"kind": "RolloutPermit", "metadata": wire.metadata("", "capi-rollout-homelab")}
        super().__init__(self.cluster, self.kcp, self.workers, self.set, permit)
        for each in (self.workers, self.set):
            each["spec"]["template"]["spec"]["bootstrap"]["configRef"]["kind"] = "KubeadmConfigTemplate"
        for number in (1, 2, 3):
            self.add_member(number)
            self.objects.append(wire.machine(api, f"w-{number}"))
        self.report("homelab-cp", EtcdClusterHealthy="True", ControlPlaneComponentsHealthy="True", RollingOut="False")

    def _kcp(self) -> Object:
        strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0}}
        template = {"infrastructureRef": wire.reference(self.api, wire.INFRASTRUCTURE, "Metal3MachineTemplate", "m")}
        spec: Object = {"rolloutStrategy": strategy, "machineTemplate": template}
        if self.api == "v1beta2":
            spec = {"rollout": {"strategy": strategy}, "machineTemplate": {"spec": template}}
        return {
            "apiVersion": f"{GROUP}/{self.api}",
            "kind": "KubeadmControlPlane",
            "metadata": wire.metadata("", "homelab-cp", labels={}),
            "spec": {"replicas": 3, "version": OLD} | spec,
            "status": {"observedGeneration": 1},
        }

    def add_member(self, number: int) -> None:
        machine = wire.control_plane_machine(self.api, f"cp-{number}", annotations={HOOK: ""})
        machine["metadata"]["ownerReferences"] = wire.owned_by("KubeadmControlPlane", "homelab-cp")
        machine["metadata"]["creationTimestamp"] = f"2026-01-01T0{number}:00:00Z"
        machine["spec"]["readinessGates"] = [{"conditionType": "EtcdMemberHealthy"}]
        self.objects.append(machine)
        self.report(f"cp-{number}", UpToDate="True", EtcdMemberHealthy="True")

    def named(self, name: str) -> Object:
        return next(each for each in self.objects if each["metadata"]["name"] == name)

    def report(self, name: str, reason: str = "Test", **statuses: str | None) -> None:
        """Set conditions for the object's current generation; None removes one."""
        item = self.named(name)
        holder = item["status"] if self.api == "v1beta2" else item["status"].setdefault("v1beta2", {})
        new = wire.conditions(**{kind: (status, reason) for kind, status in statuses.items() if status})
        kept = [each for each in holder.get("conditions", []) if each["type"] not in statuses]
        holder["conditions"] = kept + [each | {"observedGeneration": item["metadata"]["generation"]} for each in new]

    def outdate(self, *names: str) -> None:
        """Mark control-plane machines (default: all) as outdated, as KCP does after a configuration change."""
        for name in names or ("cp-1", "cp-2", "cp-3"):
            self.report(name, "NotUpToDate", UpToDate="False")
        self.report("homelab-cp", RollingOut="True")

    def set_control_plane_version(self, version: str) -> None:
        """Set the version of the control plane and its machines, as after a finished upgrade."""
        for name in ("homelab-cp", "cp-1", "cp-2", "cp-3"):
            self.named(name)["spec"]["version"] = version

    def roll_workers(self, version: str) -> None:
        """Give the MachineDeployment a new template and a new, empty MachineSet."""
        template = wire.template(version, "workers-2", self.api)
        template["spec"]["bootstrap"]["configRef"]["kind"] = "KubeadmConfigTemplate"
        self.workers["spec"]["template"] = template
        self.objects.append(wire.machine_set(self.api, "set-2", replicas=0, template=template) | {"status": {}})

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if kind.group == GROUP and self.api not in kind.versions:
            raise NotServed(kind.name)
        return super().get(kind, namespace, name)

    def poll(self, earlier: Poll | None = None, **changes: Any) -> Poll:
        """Return one poll by a run in enforce mode that is configured for kubeadm."""
        asked = {"clusterName": "homelab", "enforce": True, "controlPlaneProvider": "kubeadm"}
        parameters = Parameters.model_validate(asked | changes)
        clock = Mock(**{"now.return_value": NOW, "server_ahead.return_value": timedelta(0)})
        snapshot: Snapshot = Observer(self.port, clock, parameters).poll()
        return build_poll(earlier.run_state if earlier else RunState(started_at=NOW), snapshot, parameters)


def permitted(poll: Poll) -> list[str]:
    """Return the names of the objects that get a permit in this poll during the run's last step, `workers`."""
    return [permit.name for permit in permits_to_grant(poll, Scope.WORKERS)]


def refused_by(poll: Poll) -> list[str]:
    """Return the ids of the rules for which preflight refuses the run. Empty if it is not refused."""
    result = preflight(poll, LeaseState(), None, None)
    return re.findall(r"\[([a-z-]+)\]", result.sentence) if result.exit is Exit.REFUSED else []


def decision(poll: Poll) -> str:
    return str(preflight(poll, LeaseState(), None, None).decision)
