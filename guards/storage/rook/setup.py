"""What in an installation of Rook would stop a step, or keep Ceph from ever becoming healthy. No I/O."""

import json
from collections.abc import Iterable, Iterator

from guards.shared.remedies import Remedy, Risk, inspection, safe
from guards.storage.rook.objects import TOOLBOX, Daemon, Health, ceph_command

Obstacle = tuple[str, str, tuple[Remedy, ...]]
"""The name by which it is waived, the cause and the remedies."""


def missing_toolbox(namespace: str) -> Obstacle:
    """Rook's chart installs none by default."""
    enable = safe("set toolbox.enabled to true in the chart rook-ceph-cluster, or apply Rook's toolbox.yaml")
    look = inspection("see why the toolbox does not run", f"kubectl -n {namespace} describe pods -l {TOOLBOX}")
    cause = f"no toolbox pod ({TOOLBOX}) is Ready in {namespace}, and the storage steps run `ceph` there"
    return "rook-ceph-tools", cause, (enable, look)


def lasting_warnings(namespace: str, health: Health) -> Iterator[Obstacle]:
    """The chart's default keys raise warnings that no waiting ends. Rook lists muted codes too."""
    if health.status == "HEALTH_WARN" and health.codes and all(e.startswith("AUTH_INSECURE_") for e in health.codes):
        codes = ", ".join(health.codes)
        muted = {"spec": {"healthCheck": {"muteHealthWarning": {code: {"policy": "mute"} for code in health.codes}}}}
        patch = f"patch cephcluster {health.cluster} --type=merge -p '{json.dumps(muted, separators=(',', ':'))}'"
        detail = ceph_command(namespace, "health detail")
        remedies = (
            inspection("see which keys or settings Ceph objects to, and replace them", detail),
            Remedy(
                "mute these warnings, also in the chart's values", f"kubectl -n {namespace} {patch}", Risk.SAFEGUARDS
            ),
        )
        yield health.cluster, f"Ceph in {namespace} reports {codes}, which holds the rollout and does not end", remedies


def stranded_monitors(namespace: str, monitors: Iterable[Daemon]) -> Iterator[Obstacle]:
    """On the host network, Rook does not stop a monitor that has lost its address, so no new one fits on its Node."""
    for each in monitors:
        if not each.ready and each.address and each.node_addresses and each.address not in each.node_addresses:
            name = f"rook-ceph-mon-{each.name}"
            cause = f"{namespace}/{name} is down, and its address {each.address} is not that of Node {each.node}"
            stop = f"kubectl -n {namespace} scale deployment {name} --replicas=0"
            fix = safe(
                f"if the address of Node {each.node} has changed, stop the monitor, so that Rook replaces it", stop
            )
            yield name, cause, (fix,)
