"""Preflight: decide whether a run may start. The first matching case wins, in the order of docs/reference.md."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta

from guards.canary import pool_key
from guards.check_specs import decode
from guards.cli_hints import cli_hint
from guards.core.gate import commands
from guards.core.gate.accounting import counted, is_open
from guards.core.gate.findings import summary, ways_out
from guards.core.gate.plan import dead_end, has_work
from guards.core.gate.preconditions import NEEDS_COMMIT, disabled_probes, reasons_not_to_start
from guards.core.gate.records import is_guarded
from guards.core.ledger import LastRun, Ledger, with_history
from guards.core.look import Look, age, allowed, is_hidden, is_paused, is_settling
from guards.core.model import Machine, Pool
from guards.core.rollout.brake import pause_commands
from guards.core.rollout.breach import breaches, control_plane_breaches
from guards.core.rollout.configuration import (
    budget_left,
    configuration,
    down_by_itself,
    may_be_starting,
    may_come_back,
    provider_fits,
    remediation_is_supported,
)
from guards.core.rollout.counts import Counts, budgets
from guards.core.rollout.done import awaits_topology, is_outdated, newest_transition, unfinished
from guards.core.rollout.exemptions import left_to_delete
from guards.core.rollout.pins import is_replacing
from guards.core.rollout.scaling import is_scaling, may_be_scaling
from guards.core.rollout.sight import KEPT_LIMIT, counts_as_down, is_unreachable
from guards.core.rollout.updates import update_warnings
from guards.core.rollout.waiting import unclosed
from guards.core.verdict import Decision, Finding, Result
from guards.core.wording import names, with_causes
from guards.exits import Exit
from guards.parameters import Scope, required_of
from guards.text import printable

SETTLED = timedelta(seconds=30)
"""The time for which a cluster must be unchanged to count as converged. Otherwise it is watched until it is stable."""


def preflight(look: Look, ledger: Ledger, newer_run: str | None, holder: str | None) -> Result:
    """Return the preflight result: start the rollout, refuse it, or end because there is nothing to do.

    `newer_run` is the name of the Workflow for the live generation, if this run is for an older one. `holder` is the
    message that another run must end first, or None if no run holds the Lease.
    """
    look = replace(look, memory=with_history(look.memory, ledger))
    cluster = look.snapshot.cluster
    where = f"Cluster {cluster.namespace}/{cluster.name}"
    if newer_run and _is_within_budget(look):
        overtaken = f"generation {look.parameters.tcp_generation} is superseded by {newer_run}"
        return _end(Decision.SUPERSEDED, f"{where}: {overtaken}")
    if cluster.deleting:
        return _refuse(look, [Finding("deleting", f"{where} is being deleted")])
    if not cluster.control_plane_initialized:
        return _bootstrapping(look, f"{where}: the control plane is not initialised yet, nothing to roll")
    if unfit := [*provider_fits(look), *remediation_is_supported(look)]:
        return _refuse(look, unfit)
    at_rest = _at_rest(look, where, ledger)
    if at_rest is not None:
        return at_rest
    refused = refusals(look, ledger, holder)
    refused += ways_out(look) if any(breaches(look)) else ()
    return _refuse(look, refused) if refused else _proceed(f"{where}: {_plan(look)}")


def _is_within_budget(look: Look) -> bool:
    """Return whether no machine has failed and every budget is kept.

    Only then does a superseded run leave the cluster to the newer run. Otherwise it checks the cluster itself.
    """
    failed = any(_has_failed(machine, look) for machine in look.machines)
    return not failed and not any(breaches(look)) and all(map(_is_on_the_way, budgets(look)))


def _bootstrapping(look: Look, sentence: str) -> Result:
    """Return the result for an uninitialized control plane: success, unless its first machines
    failed to start in time.
    """
    stuck = [m for m in look.snapshot.machines_of(Scope.CONTROL_PLANE) if down_by_itself(m, look)]
    if not stuck:
        return _end(Decision.BOOTSTRAPPING, sentence)
    text = (
        f"Cluster {look.snapshot.cluster.name}: the control plane is not initialised and {names(stuck)} did not start"
    )
    return _end(Decision.UNHEALTHY, f"{with_causes(text, stuck)}; {_repair(look)}", Exit.REFUSED)


def refusals(look: Look, ledger: Ledger, holder: str | None) -> list[Finding]:
    """Return the reasons why a run must not start although there is something to roll out."""
    refused = [Finding("fence", holder)] if holder else []
    refused += [*configuration(look), *last_run(look, ledger)]
    return refused or [*budget_left(look)] or [*breaches(look)] or _dead_ends(look)


def _dead_ends(look: Look) -> list[Finding]:
    """Return the hold that waiting cannot lift, if any.

    If it needs a commit, return all such failed preconditions, so that one commit can fix them.
    """
    end = dead_end(look)
    return [] if end is None else (end.rule in NEEDS_COMMIT and reasons_not_to_start(look)) or [end]


def step_may_begin(look: Look, ledger: Ledger) -> Result | None:
    """Return the result that ends a step before it starts, or None if it may start.

    The step repeats these preflight checks because it may be the entrypoint, or be restarted mid-rollout.
    """
    if not look.snapshot.cluster.control_plane_initialized:
        name = look.snapshot.cluster.name
        return _bootstrapping(look, f"Cluster {name}: control plane is not initialised yet")
    refused = [*configuration(look), *last_run(look, ledger)]
    return _refuse(look, refused) if refused else None


def last_run(look: Look, ledger: Ledger) -> Iterator[Finding]:
    """Refuse a run if an earlier run failed for the same generations, until an operator passes `--acknowledge`."""
    last = ledger.outcome
    if last is not None and not look.parameters.acknowledge:
        for ended in filter(None, (last, last.earlier)):
            yield from _bad_end(ended, look, ledger)


def _bad_end(ended: LastRun, look: Look, ledger: Ledger) -> Iterator[Finding]:
    if ended.run == look.parameters.workflow_uid or ended.exit == Exit.DONE:
        return
    supervised = [pool for pool in look.pools if pool.uid in ended.generations]  # its scope may have been smaller
    changed = (pool for pool in supervised if ended.generations[pool.uid] != pool.generation)
    if not supervised or not all(_has_only_scaled(pool, look, ledger) for pool in changed):
        return
    if not unfinished(look.snapshot, {pool.scope for pool in supervised}):
        return  # the failed rollout has since completed
    acts = [str(act) for act in ledger.acts if act.run == ended.run]
    if ended.exit not in (Exit.REFUSED, Exit.TIMED_OUT) and not acts:
        return
    done = f", after {'; '.join(acts)}" if acts else ""
    yield Finding(
        "last-run",
        f"the last run for the same specs ({ended.workflow}) ended at {ended.at:%Y-%m-%d %H:%M} UTC{done}: "
        f"{printable(ended.sentence.removesuffix('.'), 500)}; check the machines, then submit with --acknowledge",
    )


def _has_only_scaled(pool: Pool, look: Look, ledger: Ledger) -> bool:
    """Return whether an idle worker pool was merely resized, which does not fix another pool's failed rollout."""
    pins = ledger.progress.pinned if ledger.progress else {}
    idle = pool.uid in pins and pins[pool.uid].idle and not is_replacing(look, pool)
    return idle and pool.scope is Scope.WORKERS and not all(each.idle for each in pins.values())


def refused_too_soon(look: Look, ledger: Ledger) -> str | None:
    """Return a transient reason for which a refused run may wait instead of failing, or None.

    Waiting applies only if the state of the machines is the sole reason for the refusal.
    """
    at_rest = look.snapshot.cluster.control_plane_initialized and _is_at_rest(look)
    if any(provider_fits(look)) or any(remediation_is_supported(look)):
        return None
    if any(last_run(look, ledger)) or any(look.blocking_pauses if at_rest else configuration(look)):
        return None
    hidden = any(is_hidden(machine) for machine in look.machines)
    soon = look.now - look.memory.started_at < KEPT_LIMIT
    if hidden and (soon or is_unreachable(look.snapshot)):  # after an outage, or in one
        return "some machines are not reported yet"
    if at_rest:
        waits = not any(_has_failed(machine, look) for machine in look.machines) and may_be_scaling(look, ledger)
        return "machines are missing or starting, which may be a scale-up" if waits else None
    in_time = look.now - look.memory.started_at < max(map(look.progress_timeout, look.scopes))
    growing = all(_is_growing(counts, look, ledger) for counts in budgets(look))
    growing = growing and in_time and not any(control_plane_breaches(look))
    if any(breaches(look)) and growing and not any(budget_left(look)):
        return "more machines are starting after a scale-up"
    if in_time and any(breaches(look)) and all(_may_recover(counts, look) for counts in budgets(look)):
        return "machines have just become unavailable, and the gate is closed"
    return None


def _may_recover(counts: Counts, look: Look) -> bool:
    """Return whether the machines over the budget may just be rebooting.

    This also requires that no permit is outstanding and that etcd is within its budget.
    """
    lasting = [m for m in counts.not_ready if m.deleting_since is not None or not may_come_back(m, look)]
    members = [m for m in look.snapshot.machines_of(Scope.CONTROL_PLANE) if counts_as_down(m, look)]
    closed = look.parameters.enforce and not counted(look) and not any(is_open(look.snapshot, p) for p in look.pools)
    return closed and len(lasting) <= counts.allowed and len(members) <= allowed(look, Scope.CONTROL_PLANE)


def _is_growing(counts: Counts, look: Look, ledger: Ledger) -> bool:
    """Return whether the machines over the budget are explained by replicas added since the last run."""
    pinned = ledger.progress.pinned if ledger.progress else {}
    asked = sum(max(0, pool.replicas - pinned[pool.uid].replicas) for pool in look.pools if pool.uid in pinned)
    starting = sum(may_be_starting(machine, look) for machine in counts.not_ready if machine.deleting_since is None)
    if look.parameters.enforce:  # nothing is removed meanwhile, so waiting is safe whatever has created them
        asked = starting
    return len(counts.deleting) <= counts.allowed and len(counts.not_ready) - counts.allowed <= min(asked, starting)


def _is_at_rest(look: Look) -> bool:
    """Return whether the run has its pools, nothing in them is outdated, and the control plane is within its budget."""
    scopes = look.scopes_with_pools
    if not scopes or (Scope.CONTROL_PLANE in look.scopes and Scope.CONTROL_PLANE not in scopes):
        return False
    outdated = any(is_outdated(look.snapshot, pool) or awaits_topology(look.snapshot, pool) for pool in look.pools)
    return not (outdated or has_work(look) or look.snapshot.cluster.deleting or any(control_plane_breaches(look)))


def _at_rest(look: Look, where: str, ledger: Ledger) -> Result | None:
    """Return the result for a cluster with nothing outdated: converged, scaling or unhealthy.

    None if there is something to roll out or to wait for.
    """
    snapshot, scopes = look.snapshot, look.scopes_with_pools
    if not _is_at_rest(look):
        return None
    if down := unfinished(snapshot, scopes):
        return _down_at_rest(look, f"{where}: nothing is outdated but {'; '.join(down)}", ledger)
    if any(is_settling(machine, look) for machine in look.machines):
        return None
    if unclosed(look, scopes[-1]):
        return None  # an earlier run has left a replacement open
    newest = newest_transition(snapshot, scopes)
    if newest is None or age(newest, look) < SETTLED or is_unreachable(snapshot):
        return None  # Cluster API keeps a Machine's last status for minutes after losing connectivity
    if left := left_to_delete(replace(snapshot, pools=look.pools)):
        return _end(Decision.CONVERGED, f"{where}: nothing to do; {'; '.join(left)}")
    total = sum(pool.replicas for pool in look.pools)
    without = "".join(f" ({remark})" for remark in _no_workers(look))
    return _end(
        Decision.CONVERGED, f"{where}: all {total} machines are up to date and available, nothing to do{without}"
    )


def _down_at_rest(look: Look, seen: str, ledger: Ledger) -> Result | None:
    """Return the result if machines are down or missing but nothing is outdated, or None to supervise them.

    Failed machines fail the run, because nothing replaces them. Cluster API handles the others.
    """
    if any(_has_failed(machine, look) for machine in look.machines):
        return _end(Decision.UNHEALTHY, f"{seen}; {_repair(look)}", Exit.REFUSED)
    sizes = [len(look.snapshot.machines_in(pool)) - pool.replicas for pool in look.pools]
    if max(sizes) <= 0 and all(_is_on_the_way(counts) for counts in budgets(look)):
        return None  # the last machine of a rollout or scale change: watch it until it is stable
    if any(is_guarded(look, each.pool) for each in unclosed(look, look.scopes_with_pools[-1])):
        return None
    if is_scaling(look, ledger):
        return _end(Decision.SCALING, f"{seen} (scaling is not supervised)")
    if all(_is_on_the_way(counts) for counts in budgets(look)) and not any(breaches(look)):
        return None  # one pool shrinks while another one waits for its last machine
    over = "more machines are unavailable than the budget allows, and no change of replicas is known to explain it"
    check = f"kubectl -n {look.snapshot.cluster.namespace} get machines"
    return _end(Decision.UNHEALTHY, f"{seen}; {over}; check: {check}", Exit.REFUSED)


def _repair(look: Look) -> str:
    return f"no rollout is replacing it, repair it first: kubectl -n {look.snapshot.cluster.namespace} get machines"


def _has_failed(machine: Machine, look: Look) -> bool:
    """Return whether the machine is down on its own. An orphaned machine never counts as a starting replacement."""
    if machine.foreign:
        return machine.deleting_since is None and counts_as_down(machine, look)
    return down_by_itself(machine, look)


def _is_on_the_way(counts: Counts) -> bool:
    """Return whether no more machines are deleting, missing or starting than the budget allows."""
    return len(counts.deleting) <= counts.allowed and counts.unexplained_slots <= counts.allowed


def _plan(look: Look) -> str:
    """Describe how many machines of each pool will be replaced, and why."""
    parts = []
    for pool in look.pools:
        old = [m for m in look.snapshot.machines_in(pool) if m.outdated]
        why = sorted({reason for machine in old for reason in machine.outdated})
        why = why or [*pool.unknown, *pool.unfinished]
        if old or why:
            verb = "update in place" if any(each.moves for each in pool.sets) else "replace"
            parts.append(f"{pool}: {len(old)} of {pool.replicas} to {verb} ({'; '.join(why[:3])})")
    unseen = "the workload API to be reachable" if is_unreachable(look.snapshot) else "stability"
    still = "; ".join(unfinished(look.snapshot, look.scopes_with_pools)) or unseen
    parts = parts or [f"nothing is outdated, waiting for {still}"]
    parts += [f"{pool} stays paused" for pool in look.parked if is_paused(pool)]
    parts += [f"enforced: {summary(look)}"] if look.parameters.enforce else []
    if look.parameters.enforce and has_work(look) and (off := disabled_probes(look)):
        parts += [f"preconditions not checked: {', '.join(off)}"]
    return " · ".join([*parts, *_no_workers(look), *_ungated(look), *map(str, update_warnings(look))])


def _ungated(look: Look) -> list[str]:
    """Return a warning for worker pools that do not wait for storage: Cluster API continues once a Node is Ready."""
    checked = {check.pool for check in decode(look.parameters.checks)}
    workers = (pool for pool in look.pools if pool.scope is Scope.WORKERS and not pool.gated)
    open_pools = [pool.name for pool in workers if checked.isdisjoint(("", pool_key(pool.scope, pool.name)))]
    if not open_pools or required_of(look.parameters.required_conditions, Scope.WORKERS):
        return []
    return [f"no wait for storage in {', '.join(open_pools)} (set readinessGates or minReadySeconds: docs/storage.md)"]


def _no_workers(look: Look) -> list[str]:
    """Return a remark if the run covers all scopes but there are no MachineDeployments, so that
    this is not overlooked.
    """
    empty = look.parameters.scope is Scope.ALL and not look.snapshot.pools_of(Scope.WORKERS)
    return ["no MachineDeployments"] if empty else []


def without_gate(look: Look, why: str) -> Result:
    """Refuse an enforced run whose gate is not active, because nothing would hold the controllers."""
    ungated = replace(look, snapshot=replace(look.snapshot, gate=None))
    return _refuse(ungated, [Finding("gate", f"{why}; check it: {commands.DOCTOR}")])


def _refuse(look: Look, findings: list[Finding]) -> Result:
    again = f"then: {cli_hint('submit', look.snapshot.cluster.name)}"
    sentence = "; ".join(str(finding) for finding in findings)
    ending = "." if findings == _dead_ends(look) else f"; {again}."  # a dead end names its own next command
    return replace(_end(Decision.REFUSED, sentence + ending, Exit.REFUSED), commands=pause_commands(look.snapshot))


def _proceed(plan: str) -> Result:
    return Result(Exit.DONE, f"rollout of {plan}", Decision.ROLL)


def _end(decision: Decision, sentence: str, code: Exit = Exit.DONE) -> Result:
    return Result(code, f"{decision}: {sentence}", decision)
