"""Report what a control-plane Machine's deletion waits for, if a pre-terminate hook removes its etcd member.

Some control-plane providers put such a hook on each Machine. After the drain, the deletion pauses until the provider
has removed the etcd member and then the hook. The provider refuses if that would cost etcd its quorum. If the provider
is not running, the hook is "unserved", and the deletion does not continue.
"""

from collections.abc import Iterator

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, inspection_remedy
from guards.shared.values import MachineDeletion


def provider_deletion_findings(poll: Poll) -> Iterator[Finding]:
    """Yield a finding for each control-plane Machine that is draining or waiting at the etcd pre-terminate hook."""
    for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE):
        for deletion in pool.deletions:
            if deletion.stage:
                text, remedies = _describe_stage(deletion, pool, poll)
                yield Finding(deletion.stage, text, subject=f"Machine {deletion.machine_name}", remedies=remedies)


def _describe_stage(deletion: MachineDeletion, pool: Pool, poll: Poll) -> tuple[str, tuple[Remedy, ...]]:
    """Return the description of the deletion's stage, and the remedies if that stage needs an operator."""
    detail = f" ({deletion.detail})" if deletion.detail else ""
    match deletion.stage:
        case "drain" if deletion.drain_can_block_forever:
            return "is being drained, without a timeout", ()
        case "drain":
            return "is being drained", ()
        case "quorum-hold":
            members = poll.snapshot.machines_in_pool(pool)
            peers = [machine for machine in members if machine.name != deletion.machine_name]
            text = f"do not remove the hook of {deletion.machine_name}, but repair the other members"
            repair = inspection_remedy(text, commands.talosctl(peers, "service etcd"))
            return f"is held by the provider to keep etcd's quorum{detail}", (repair,)
        case "unserved-hook":
            describe = commands.kubectl(poll, f"describe {pool.kubectl_resource} {pool.name}")
            check = inspection_remedy(f"check the provider's pod and {pool}", describe)
            return f"waits at an etcd hook that is not being served{detail}", (check,)
    return f"waits for the provider to remove its etcd member{detail}", ()
