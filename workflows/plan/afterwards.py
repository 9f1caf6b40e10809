"""The steps that a rollout leaves for a person."""

import shlex
from collections.abc import Iterable, Iterator

from guards.judge.bootstrap_manifests import find_outdated_addons
from workflows.gitops.range_analysis import PoolChange
from workflows.plan.model import Step

_ADDONS_DOCS = "docs/your-first-upgrade.md#5-update-the-add-ons"


def list_remaining_steps(changes: Iterable[PoolChange]) -> Iterator[Step]:
    """Yield what the new machines of one cluster do not do by themselves."""
    for change in changes:
        if change.successor is None:
            continue
        addons = find_outdated_addons(
            change.successor,
            upgrades_kubernetes=change.old_version != change.pool.version,
            upgrades_talos=change.old_talos != change.new_talos,
        )
        if addons:
            # With any version but the control plane's, the command would upgrade the machines in place.
            target = shlex.quote(change.pool.version.removeprefix("v") or "VERSION")
            flags = f"--to {target} --upgrade-kubelet=false --pre-pull-images=false --dry-run"
            yield Step(
                text=f"Talos does not update {', '.join(addons)}. Once the run has succeeded, follow {_ADDONS_DOCS}:",
                command=f"talosctl --nodes CONTROL_PLANE_IP upgrade-k8s {flags}",
            )
