"""The check that a machine's Talos type fits its pool. Neither provider compares them, and talosctl knows no pool.

`controlPlaneConfig.init` is not judged: the control-plane provider uses it only while the cluster has no machine.
Sources: bootControlPlane of that provider, genConfigs of the bootstrap provider, and argsForInit of Talos' etcd.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.judge.findings import Finding, Level
from guards.judge.successor import Successor
from guards.judge.talos.checks import MACHINE_TYPES
from guards.judge.talos.rendering import Rendering, is_generated
from guards.judge.talos.reporting import about, report


def wrong_machine_type(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    """A control plane's next machine has the type controlplane, and that of any other pool the type worker."""
    for finding in _mismatches(successor, rendering):
        yield finding if finding.of.certain else replace(finding, level=Level.WARNING)


def _mismatches(successor: Successor, rendering: Rendering) -> Iterator[Finding]:
    config, patched = successor.talos, rendering.main.at("machine", "type")
    if config is None or config.only_founds:
        return
    generated = config.spec.at("generateType")
    if generated and (fault := _fault(successor, generated.text())):
        # Workers and members are generated with different keys, so a patch can only turn init into controlplane.
        is_overridden = successor.is_control_plane and generated.text() == "init" and patched and patched.text()
        if not is_overridden:
            yield report(Level.ERROR, config, generated, f"generateType {fault}")
    if patched and patched.text():
        if fault := _fault(successor, patched.text()):
            yield about(successor, rendering, patched, f"machine.type {fault}")
    elif not is_generated(config) and rendering.exact and rendering.main.at("machine"):
        is_filled_in_later = not successor.means.live and config.placeholder.search(config.spec.text("data"))
        if not is_filled_in_later and (fault := _fault(successor, "")):
            yield report(Level.ERROR, config, config.spec, f"data: machine.type {fault}")


def _fault(successor: Successor, machine_type: str) -> str:
    """Return the cause and the fix. Empty if the type fits, or is not one of Talos', which other rules report."""
    wanted = "controlplane" if successor.is_control_plane else "worker"
    if machine_type == "init":
        effect = "starts an etcd cluster of its own"
    elif MACHINE_TYPES.get(machine_type, wanted) == wanted:
        return ""
    elif successor.is_control_plane:
        effect = "is a worker, and never becomes an etcd member"
    else:
        effect = "tries to join etcd, where no provider manages its member"
    return f"is {machine_type or 'empty'}, so a new machine {effect}; set it to {wanted} in git"
