"""A simulated kubeadm control plane under the gate, with the actions that a test can also take on the real one."""

from guards.kube.access import MACHINE
from guards.kube.ports import Object
from guards.simulator import LAB, Simulation, faults
from guards.simulator.conditions import PRE_TERMINATE_HOOK
from guards.simulator.simulation import KUBEADM_CONTROL_PLANE
from guards.simulator.timing import NEVER
from tests.support.simulator import extra_faults, permit_edits
from tests.support.simulator.reading import NAMESPACE

OTHER_HOOK = f"{PRE_TERMINATE_HOOK}/storage"


class SimulatedKubeadm(Simulation):
    """The control plane `cp`, without workers. Its machines are numbered from 1, in the order of their creation."""

    def __init__(self, replicas: int = 3, **options: object) -> None:
        defaults = {"provider": "kubeadm", "enforce": True, "timings": LAB, "control_plane": "cp", "workers": {}}
        super().__init__(**defaults | options, control_planes=replicas)

    def read(self) -> tuple[Object, list[Object]]:
        """Return the KubeadmControlPlane and its Machines as API objects."""
        return self.get(KUBEADM_CONTROL_PLANE, NAMESPACE, "cp"), self.list(MACHINE, NAMESPACE, "", lambda item: item)

    def upgrade(self, version: str = "v1.35.1") -> None:
        self.change_pool_spec("cp", version=version)

    def scale(self, replicas: int) -> None:
        for _ in range(replicas - self.control_plane.replicas):
            self.servers.add("cp")
        self.change_pool_spec("cp", replicas=replicas)

    def use_template_that_never_joins(self) -> None:
        self.change_pool_spec("cp", infrastructure="broken")
        self.plan(f"cp-{self.control_plane.replicas + 1}", boot=NEVER)

    def permit(self, number: int) -> None:
        """Replace the permits with one for this machine."""
        machine = faults.get_machine(self, f"cp-{number}")
        permit_edits.patch(self, permits=[{"kind": "Machine", "name": machine.name, "uid": machine.uid}])

    def annotate(self, number: int, key: str, value: str | None) -> None:
        machine = faults.get_machine(self, f"cp-{number}")
        if value is None:
            del machine.annotations[key]
        else:
            machine.annotations[key] = value
        self.touch(machine)
        self.schedule_reconcile(self.control_plane)

    def set_node(self, number: int, ready: str) -> None:
        """Bring about this status of the Node's Ready condition. Unknown takes Kubernetes' grace period."""
        cause = {"True": extra_faults.recover, "False": faults.not_ready, "Unknown": faults.cut_power}[ready]
        cause(self, f"cp-{number}")

    def delete_by_hand(self, number: int) -> None:
        faults.delete(self, f"cp-{number}")

    def wake(self) -> None:
        self.trigger_reconcile("cp")
