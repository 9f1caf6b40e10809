"""Find the faults in Rook's setup that would stop a storage step, or keep Ceph from ever becoming healthy. No I/O.

Waiting would not fix any of them, so each is reported as a failed precondition, with the commands that do.
"""

import shlex
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy, safe_remedy
from guards.storage.rook.objects import TOOLBOX_SELECTOR, CephDaemon, CephHealth, ceph_command


class Obstacle(NamedTuple):
    """A fault in Rook's setup that holds the Nodes with OSDs."""

    waiver_name: str  # the name by which the user can waive the hold
    cause: str
    remedies: tuple[Remedy, ...]


def missing_toolbox_obstacle(namespace: str) -> Obstacle:
    """Return the obstacle that there is no toolbox pod in which to run `ceph`. Rook's chart has none by default."""
    enable = safe_remedy("set toolbox.enabled to true in the chart rook-ceph-cluster, or apply Rook's toolbox.yaml")
    describe_pods = f"kubectl -n {namespace} describe pods -l {TOOLBOX_SELECTOR}"
    inspect = inspection_remedy("see why the toolbox does not run", describe_pods)
    cause = f"no toolbox pod ({TOOLBOX_SELECTOR}) is Ready in {namespace}, and the storage steps run `ceph` there"
    return Obstacle("rook-ceph-tools", cause, (enable, inspect))


def find_permanent_warnings(namespace: str, health: CephHealth) -> Iterator[Obstacle]:
    """Yield an obstacle if Ceph is unhealthy only because of insecure keys, which no waiting would fix.

    The default keys of Rook's chart cause this. Rook also lists muted codes, so the overall status is checked too.

    Only warnings are offered for muting, and with Ceph's own command: the CephCluster's field for that is silently
    dropped before Rook 1.19.10 and 1.20.2.
    """
    has_only_key_warnings = bool(health.messages_by_code) and all(
        code.startswith("AUTH_INSECURE_") for code in health.messages_by_code
    )
    if not has_only_key_warnings or health.status not in ("HEALTH_WARN", "HEALTH_ERR"):
        return

    detail = ceph_command(namespace, "health detail")
    remedies = [inspection_remedy("see which keys or settings Ceph objects to, and replace them", detail)]
    if health.status == "HEALTH_WARN":
        commands = [
            ceph_command(namespace, f"health mute {shlex.quote(code)} --sticky") for code in health.messages_by_code
        ]
        remedies.append(Remedy("mute these warnings", " && ".join(commands), Risk.SAFEGUARDS))

    cause = (
        f"Ceph in {namespace} reports {', '.join(health.messages_by_code)}, which holds the rollout and does not end"
    )
    yield Obstacle(health.ceph_cluster_name, cause, tuple(remedies))


def find_stranded_monitors(namespace: str, monitors: Iterable[CephDaemon]) -> Iterator[Obstacle]:
    """Yield an obstacle for each monitor that is down, and announces an address that its Node no longer has.

    This happens on the host network. Rook does not stop such a monitor, so no new monitor fits on its Node.
    """
    for monitor in monitors:
        if monitor.is_ready or not _has_lost_its_address(monitor):
            continue

        name = f"rook-ceph-mon-{monitor.name}"
        cause = (
            f"{namespace}/{name} is down, "
            f"and its address {monitor.public_address} is not that of Node {monitor.node_name}"
        )
        stop = f"kubectl -n {namespace} scale deployment {name} --replicas=0"
        text = f"if the address of Node {monitor.node_name} has changed, stop the monitor, so that Rook replaces it"
        yield Obstacle(name, cause, (safe_remedy(text, stop),))


def _has_lost_its_address(monitor: CephDaemon) -> bool:
    if not monitor.public_address:  # it is on the pod network
        return False
    if not monitor.node_addresses:  # the kubelet has not reported them yet
        return False
    return monitor.public_address not in monitor.node_addresses
