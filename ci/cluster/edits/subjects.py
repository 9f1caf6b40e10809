"""Apply an edit to an object on the test cluster, read what its controller makes of it, and revert it."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from time import monotonic

from ci.cluster.edits import client
from ci.cluster.edits.client import Object, Rejected
from ci.cluster.edits.generate import Edit
from ci.cluster.processes import pause
from ci.cluster.settings import ClusterError

NONE, ALL, REJECTED = "none", "all", "rejected"
STUCK = "stuck"
"""The edit is stored, but the controller fails before it compares any machine."""
PATIENCE = 60
_UP_TO_DATE = "MachinesSpecUpToDate"
CORE = "cluster.x-k8s.io/v1beta2"


@dataclass
class Subject:
    """An object without a controller of its own. The subclasses are the pools."""

    manifest: Object
    stored: Object = field(init=False)
    """The object in its storage version. Only that can undo every edit: v1beta1 keeps what it cannot express."""

    def __post_init__(self) -> None:
        self.stored = client.put_spec(self._current())

    def _current(self) -> Object:
        return self.read(self.manifest["apiVersion"].partition("/")[2].replace("v1beta1", "v1beta2"))

    def verdict(self, edit: Edit) -> str:
        """Return REJECTED, STUCK, NONE, ALL, or the numbers of the machines to replace, counted from the oldest."""
        try:
            is_new = self._is_new(client.apply(edit.applied(self.manifest), self.manifest))
        except Rejected as error:
            if "conversion webhook" not in str(error) or not self._is_new(self._current()):
                return REJECTED
            is_new = True  # it is stored, but cannot be converted back for the response
        if not is_new:
            return NONE
        found = self.until(self.wanted) or STUCK
        self.revert(edit)
        if found != NONE:
            self.clean_up()
        return found

    def _is_new(self, item: Object) -> bool:
        return bool(item["metadata"]["generation"] != self.stored["metadata"]["generation"])

    def revert(self, edit: Edit) -> None:
        if edit.field[-2:] == ("dns", "imageTag") and edit.operation == "change":  # no direct way to an older CoreDNS
            client.put_spec(Edit("change", edit.field[:-1], {"imageRepository": "one"}).applied(self.stored))
        try:
            now = client.put_spec(self.stored)
        except Rejected:
            if self.manifest["kind"] in POOLS:
                raise
            client.request("DELETE", client.address(self.stored))  # a template that admits the edit one way only
            client.create(self.manifest)
            now = self._current()
        if now["spec"] != self.stored["spec"]:
            raise ClusterError(f"{client.address(self.manifest)}: cannot revert {edit}")
        self.stored = now

    def wanted(self) -> str | None:
        """Return the controller's verdict on the current generation, or None if it has none yet."""
        return NONE

    def clean_up(self) -> None:
        """Remove what the controller made for an edit."""

    def until[T](self, find: Callable[[], T | None]) -> T | None:
        deadline = monotonic() + PATIENCE
        while monotonic() < deadline:
            pause(0.4)
            if (found := find()) is not None:
                return found
        return None

    def read(self, version: str) -> Object:
        group = self.manifest["apiVersion"].partition("/")[0]
        return client.request("GET", client.address(self.manifest | {"apiVersion": f"{group}/{version}"}))

    def listed(self, kind: str, selector: str) -> list[Object]:
        path = client.collection(CORE, kind, self.manifest["metadata"]["namespace"])
        found = client.request("GET", f"{path}?labelSelector={selector}")["items"]
        return sorted(found, key=lambda each: each["metadata"]["creationTimestamp"])


def condition(item: Object, name: str) -> Object:
    return next((each for each in item.get("status", {}).get("conditions", []) if each["type"] == name), {})


def _is_current(item: Object, name: str) -> bool:
    return bool(condition(item, name).get("observedGeneration") == item["metadata"]["generation"])


class KubeadmControlPlane(Subject):
    def wanted(self) -> str | None:
        item = self.read("v1beta2")
        if not _is_current(item, "ControlPlaneComponentsHealthy"):  # set after the machines have been compared
            return None
        rolling = re.match(r"Rolling out (\d)", condition(item, "RollingOut").get("message", ""))
        if rolling is None or rolling[1] == "3":
            return ALL if rolling else NONE
        machines = self.listed("Machine", f"cluster.x-k8s.io/control-plane-name={item['metadata']['name']}")
        old = [str(n) for n, each in enumerate(machines, 1) if condition(each, "UpToDate")["status"] == "False"]
        return ",".join(old) if len(old) == int(rolling[1]) else None


class TalosControlPlane(Subject):
    """Its provider raises observedGeneration also if it fails early. So the condition is reset, and must come back."""

    _was_reset = False

    def wanted(self) -> str | None:
        item = self.read("v1alpha3")
        # Not the current generation: the provider raises it without end if one of its patches has no value.
        if item["status"]["observedGeneration"] < self.stored["metadata"]["generation"] + self._is_new(item):
            return None
        found = condition(item, _UP_TO_DATE)
        if rolling := re.match(r"Rolling (\d)", found.get("message", "")):
            return ALL if rolling[1] == "3" else f"{rolling[1]} of 3"
        if self._was_reset:
            return NONE if found.get("status") == "True" else None
        unknown = {
            "type": _UP_TO_DATE,
            "status": "Unknown",
            "lastTransitionTime": item["metadata"]["creationTimestamp"],
        }
        patch = {
            "status": {"conditions": [*(each for each in item["status"]["conditions"] if each is not found), unknown]}
        }
        client.request("PATCH", f"{client.address(self.manifest)}/status", patch, "application/merge-patch+json")
        self._was_reset = True
        return None

    def verdict(self, edit: Edit) -> str:
        self._was_reset = False
        return super().verdict(edit)

    def clean_up(self) -> None:
        """Wait until the condition is cleared, so that it cannot be taken for the verdict on the next edit."""
        if not self.until(lambda: self.wanted() == NONE or None):
            raise ClusterError(f"{client.address(self.manifest)} still rolls out after the revert")


class MachineDeployment(Subject):
    """Its controller replaces the machines by creating a second MachineSet."""

    def sets(self) -> list[Object]:
        return self.listed("MachineSet", f"cluster.x-k8s.io/deployment-name={self.manifest['metadata']['name']}")

    def wanted(self) -> str | None:
        item = self.read("v1beta2")
        if not _is_current(item, "Paused" if item["spec"].get("paused") else "RollingOut"):
            return None
        if len(self.sets()) > 1:
            return ALL
        has_succeeded = item["status"]["observedGeneration"] == item["metadata"]["generation"]
        return NONE if has_succeeded or item["spec"].get("paused") else None

    def clean_up(self) -> None:
        self.until(self.wanted)
        for each in self.sets()[1:]:
            client.request("DELETE", client.address(each))
        if not self.until(lambda: len(self.sets()) == 1 or None):
            raise ClusterError(f"{client.address(self.manifest)} keeps a second MachineSet after the revert")


POOLS = {each.__name__: each for each in (KubeadmControlPlane, TalosControlPlane, MachineDeployment)}
