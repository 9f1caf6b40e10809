"""Remember which machines a rollout has not replaced yet, and which of its own a commit has outdated during a fault.

`guards.core.gate.conditions.faults` decides by these lists what a fault holds. They are names in the cluster's
baseline, because a restore from a backup renews every creation time.

For example, a rollout begins with w-1, w-2 and w-3, which are *old*. It replaces w-1 with w-4, and an application
breaks. A commit then outdates w-4, which is thus *released*. Had that commit found the cluster in good health, it would
have begun a further rollout, in which w-4 is old.
"""

from dataclasses import replace

from guards.core.gate.machines.outdated import pending_topology_change
from guards.core.gate.machines.roster import pool_key_of
from guards.core.gate.machines.tracking import tracked_records
from guards.core.gate.machines.versions import (
    could_join_now,
    revert_limit,
    waits_for_control_plane,
)
from guards.core.gate.replacements.cluster_baseline import (
    has_current_survey,
    latest_survey,
    rollout_baseline,
    without_acceptance,
)
from guards.core.model import Machine, Pool
from guards.core.poll import Poll
from guards.core.replacements import Cause, Replacement, ReplacementRecords
from guards.core.wording.phrases import join_truncated
from guards.core.workloads import ClusterBaseline, ComparisonReading
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.shared.versions import scan_version

REVERT_COMMIT_REMEDY = safe_remedy(
    "if a commit has broken the workload, revert it, and commit a correction only once that is rolled out"
)
"""The revert must come first, because it replaces the broken successor.

A corrected commit would make Cluster API remove another working machine before that successor.
"""


def with_rollout_machines(poll: Poll, records: ReplacementRecords) -> ReplacementRecords:
    """Return the records to store, with the baseline's lists of machines brought up to date."""
    baseline = records.cluster_baseline
    if baseline is None:
        return records

    started = [record for record in records.replacements if record.removal_started_at]
    names = {machine.name for machine in poll.snapshot.machines}
    old = names if baseline.old_names is None else names.intersection(baseline.old_names)
    like_old = _with_the_old_template(poll, old).difference(baseline.released_names)
    old = (old | like_old) - {record.successor_name for record in started}
    outdated = {machine.name for machine in poll.snapshot.machines if machine.outdated_reasons} - old - like_old
    released = outdated.intersection(baseline.released_names)

    if has_fault(poll, baseline):
        released = outdated
    elif _shows_no_fault(poll, records) and (further := _of_further_rollout(poll, old, outdated - released)):
        old |= further
        baseline = replace(without_acceptance(baseline), changed_pool_keys=())

    # A run that began with the commit in place does not know when it came.
    gained = released.difference(baseline.released_names)
    if any(_names_in(poll, pool) & gained and not has_its_first_spec(poll, pool) for pool in poll.snapshot.pools):
        baseline = replace(baseline, released_at=poll.snapshot.server_time.replace(microsecond=0))

    changed_keys = {pool_key_of(pool) for pool in poll.snapshot.pools if _names_in(poll, pool) & released}
    baseline = replace(
        baseline,
        old_names=tuple(sorted(old)),
        released_names=tuple(sorted(released)),
        changed_pool_keys=tuple(sorted(changed_keys.union(baseline.changed_pool_keys))),
    )
    return replace(records, cluster_baseline=baseline)


def has_its_first_spec(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool has the spec that it had when the run began."""
    pin = poll.run_state.pinned_pools.get(pool.uid)
    if pin is None:
        return False
    if pool.scope is Scope.WORKERS:
        return pin.template_fingerprint == pool.template_fingerprint
    return pin.generation == pool.generation


def has_fault(poll: Poll, baseline: ClusterBaseline) -> bool:
    """Return whether a workload is owed, or a successor fails its comparison and is not just starting."""
    starting = [record for record in tracked_records(poll).replacements if is_starting(poll, record)]
    if baseline.owed_names or poll.run_state.waiting.broken_workloads.keys() - {
        record.successor_name for record in starting
    }:
        return True
    excused = [record.workload_baseline for record in starting]
    readings = poll.snapshot.workload_readings.comparisons.items()
    return any(_shows_failure(poll, reading) for comparison, reading in readings if comparison.baseline not in excused)


def _shows_failure(poll: Poll, reading: ComparisonReading) -> bool:
    """A failed read counts only once it lasts. Otherwise a restarting API server would release healthy machines."""
    if reading.error:
        return poll.now - reading.same_result_since >= poll.parameters.stuck_after
    return bool(reading.regressions)


def is_starting(poll: Poll, record: Replacement) -> bool:
    """Return whether the record's successor may only need more time. Every new Node fails its comparison at first.

    That ends once it has passed, a pod crashes, or it has been available for `stuckAfter`.
    """
    if record.passed_at or record.available_at is None:
        return False
    for comparison, reading in poll.snapshot.workload_readings.comparisons.items():
        if comparison.baseline == record.workload_baseline and any(each.crashing_pod for each in reading.regressions):
            return False
    return poll.snapshot.server_time - record.available_at < poll.parameters.stuck_after


def _shows_no_fault(poll: Poll, records: ReplacementRecords) -> bool:
    """Return whether a survey has followed each open removal, and no successor with an earlier spec may yet fail.

    Once another machine has its permit, such a successor no longer counts: the new spec may cause the next fault.
    """
    survey = latest_survey(poll)
    if survey is None or not has_current_survey(poll):
        return False
    started = [record for record in records.replacements if record.removal_started_at]
    successor_names = {record.successor_name for record in started}
    permitted_names = {record.name for record in records.replacements if record not in started} - successor_names
    outdated_names = {machine.name for machine in poll.snapshot.machines if machine.outdated_reasons}
    if successor_names & outdated_names and not permitted_names:
        return False
    return all(record.removal_started_at and record.removal_started_at < survey.began_at for record in started)


def _of_further_rollout(poll: Poll, old_names: set[str], outdated_names: set[str]) -> set[str]:
    """Return those of the outdated machines that would get a spec which no old machine of their pool has."""
    names: set[str] = set()
    for pool in poll.snapshot.pools:
        machines = poll.snapshot.machines_in_pool(pool)
        if not any(machine.name in old_names and not machine.outdated_reasons for machine in machines):
            names |= _names_in(poll, pool) & outdated_names
    return names


def _with_the_old_template(poll: Poll, old_names: set[str]) -> set[str]:
    """Return the outdated workers in each pool's oldest MachineSet, if that has an old machine, or only recreated ones.

    Such a set replaces a deleted machine from its own template, so that no commit has outdated the new one.
    """
    records = tracked_records(poll).replacements
    recreated_names = {record.successor_name for record in records if record.cause is not Cause.PERMIT}
    names: set[str] = set()
    for pool in poll.snapshot.pools:
        for oldest in pool.machine_sets[:1]:
            machines = poll.snapshot.machines_in_pool(pool)
            members = {each.name for each in machines if each.machine_set_uid == oldest.uid and each.outdated_reasons}
            if members & old_names or members <= recreated_names:
                names |= members
    return names


def _names_in(poll: Poll, pool: Pool) -> set[str]:
    return {machine.name for machine in poll.snapshot.machines_in_pool(pool)}


def is_from_this_rollout(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine was created or updated after the rollout had begun."""
    return machine.name in poll.memoize(_find_new_names)


def _find_new_names(poll: Poll) -> set[str]:
    names = {record.successor_name for record in tracked_records(poll).replacements if record.removal_started_at}
    baseline = rollout_baseline(poll)
    if baseline and baseline.old_names is not None:
        names |= {machine.name for machine in poll.snapshot.machines}.difference(baseline.old_names)
    return names


def is_released(poll: Poll, machine: Machine) -> bool:
    """Return whether the machine is from this rollout, and was outdated while a fault lasted."""
    return bool(machine.outdated_reasons) and machine.name in poll.memoize(_find_released_names)


def _find_released_names(poll: Poll) -> set[str]:
    baseline = rollout_baseline(poll)
    return set(baseline.released_names) if baseline else set()


def has_commit(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool shows a change of its spec. Without one, no message advises a revert.

    It does if a machine has yet to get that spec, or has got it in this rollout. A successor that came without a
    permit, as after a manual delete, shows a change only if the pool has no earlier machine.
    """
    machines = poll.snapshot.machines_in_pool(pool)
    if any(machine.outdated_reasons or machine.in_place_update_message for machine in machines):
        return True
    if pending_topology_change(poll.snapshot, pool) or has_further_commit(poll, pool):
        return True
    records = tracked_records(poll)
    recreated_names = {
        record.successor_name for record in (*records.replacements, *records.passed) if record.cause is not Cause.PERMIT
    }
    new_names = {machine.name for machine in machines if is_from_this_rollout(poll, machine)}
    return bool(new_names - recreated_names) or 0 < len(new_names) == len(machines)


def spec_change_text(poll: Poll, pool: Pool) -> str:
    """Return the instruction for a pool whose spec is at fault."""
    return f"revert or correct the last change to {pool}" if has_commit(poll, pool) else f"correct the spec of {pool}"


def has_further_commit(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool's spec has changed again since the rollout gave it a machine. That may be a revert."""
    baseline = rollout_baseline(poll)
    if baseline and pool_key_of(pool) in baseline.changed_pool_keys:
        return True
    machines = poll.snapshot.machines_in_pool(pool)
    return any(machine.outdated_reasons and is_from_this_rollout(poll, machine) for machine in machines)


def is_behind_an_upgrade(poll: Poll, pool: Pool) -> bool:
    """Return whether the workers can get no successor before an upgrade of the control plane, which a fault holds."""
    if pool.scope is not Scope.WORKERS or not _versions_to_upgrade(poll):
        return False
    return waits_for_control_plane(poll.snapshot, pool) or not could_join_now(poll.snapshot, pool)


def _versions_to_upgrade(poll: Poll) -> list[str]:
    """Return the Kubernetes version of each control-plane machine that is older than its pool's."""
    return [
        machine.version
        for pool in poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)
        for machine in poll.snapshot.machines_in_pool(pool)
        if machine.version and scan_version(machine.version) < scan_version(pool.version)
    ]


def _version_to_restore(poll: Poll) -> str:
    """Return the version before the pending upgrade, or "" once a control-plane machine has had it."""
    versions = _versions_to_upgrade(poll)
    has_begun = len(versions) < len(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE))
    return "" if has_begun else max(versions, key=scan_version)


def revert_remedies(poll: Poll) -> tuple[Remedy, ...]:
    """Return the advice to revert for a broken workload, or no remedy if nothing was committed."""
    return (_revert_remedy(poll),) if any(has_commit(poll, pool) for pool in poll.snapshot.pools) else ()


def _revert_remedy(poll: Poll) -> Remedy:
    """Return the advice to take a bad commit back, with the versions that the control plane must keep.

    No revert is advised for a pool with a further commit, because to revert that may bring back the bad spec.
    """
    changed = [pool for pool in poll.snapshot.pools if has_further_commit(poll, pool)]
    if not changed:
        return safe_remedy(REVERT_COMMIT_REMEDY.text + revert_limit(poll.snapshot))

    blocked = join_truncated(str(pool) for pool in changed if is_behind_an_upgrade(poll, pool))
    if blocked and (version := _version_to_restore(poll)):
        return safe_remedy(
            f"revert the Kubernetes version to {version} in every pool, because {blocked} gets no new machine before "
            "the control plane's upgrade, which waits for the workloads"
        )

    text = f"if the present spec of {join_truncated(map(str, changed))} is at fault, commit one that has worked"
    unchanged = []
    for pool in poll.snapshot.pools:
        if pool not in changed and any(
            is_from_this_rollout(poll, each) for each in poll.snapshot.machines_in_pool(pool)
        ):
            unchanged.append(str(pool))
    if unchanged:
        text = f"if the change to {join_truncated(unchanged)} has broken the workload, revert it; {text}"
    return safe_remedy(text + revert_limit(poll.snapshot))
