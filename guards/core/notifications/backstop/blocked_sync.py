"""Recognize a commit that Argo CD may have applied only in part.

Argo CD applies the workers in sync wave -1, and the control plane in wave 0. Without the exported health checks, it
waits until the workers have rolled out, which the gate holds. The control plane then never changes, so no run starts.

The backstop cannot read Argo CD, and a commit to the workers alone looks the same. So the advice is conditional.
"""

from dataclasses import replace

from guards.core.gate.machines.outdated import is_outdated
from guards.core.poll import Poll
from guards.core.rollout.rules.outlook import scopes_with_work
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.messages.cli_hints import argo_cd_patch_command
from guards.shared.messages.remedies import safe_remedy


def with_blocked_sync_advice(poll: Poll, finding: Finding) -> Finding:
    """Name the patch if it may be missing. It comes first, because a run now would put the workers ahead."""
    if not _may_block_argo_cd(poll):
        return finding
    text = "unless argocd-cm has the health patch, Argo CD waits for these workers and never applies the control plane"
    patch = safe_remedy("if the commit also changes the control plane, patch Argo CD", argo_cd_patch_command())
    return replace(finding, text=f"{finding.text}; {text}", remedies=(patch, *finding.remedies))


def _may_block_argo_cd(poll: Poll) -> bool:
    """Return whether the gate holds workers that Argo CD has applied, while the control plane has no change."""
    if not poll.parameters.enforce or scopes_with_work(poll) != {Scope.WORKERS}:
        return False
    return any(pool.is_applied_by_argo_cd and is_outdated(poll.snapshot, pool) for pool in poll.pools)
