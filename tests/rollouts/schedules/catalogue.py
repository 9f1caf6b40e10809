"""The faults to place. The delays lie just below and just above the protocol's limits.

| Limit | Seconds |
|---|---|
| delay of the policy's cache | 6 |
| freshness | 10 |
| late write | 34 |
| both of these together | 40 |
| Lease duration | 60 |
| grace after a revocation | 80 |
| permit lifetime | 85 |
"""

from tests.rollouts.schedules.schedule import Fault, Handover

TALOS, KUBEADM = Handover("control-plane", "talos"), Handover("control-plane", "kubeadm")
WORKERS = Handover("workers", "talos")
HANDOVERS = (TALOS, KUBEADM, WORKERS)

DELAYS = {
    "kill": (2, 84, 86),
    "stall": (9.5, 10.5, 39, 41, 84, 86),
    "lost-answer": (30,),
    "lives-on": (0, 9.5, 41),
    "outlives-stop": (0, 9.5, 41),
    "outlives-deletion": (59, 63),
    "outlives-takeover": (0, 10.5),
    "late-write": (9.5, 14.5, 33.5, 34.5, 41, 86),
    "late-removal": (33.5, 34.5, 79, 81),
    "stale-cache": (5.5, 6.5, 41, 86),
}
TARGETS = {
    "control-plane": {
        "commit": ("cp", "a"),
        "revert": ("cp",),
        "dead-kubelet": ("cp-1", "cp-3"),
        "power-loss": ("b-1",),
    },
    "workers": {
        "commit": ("a", "cp"),
        "revert": ("a",),
        "dead-kubelet": ("b-2", "cp-3"),
        "power-loss": ("b-1",),
    },
}


def faults_of(handover: Handover) -> list[Fault]:
    faults = []
    for kind, values in (DELAYS | TARGETS[handover.scope]).items():
        faults += [Fault(kind, value) for value in values]
    return faults
