"""Record the simulator's states as a history for the safety model, and derive the health check's result from it."""

import math
from bisect import bisect_right

from guards.simulator.controllers.control_plane import find_outdated, select_for_deletion
from guards.simulator.controllers.machine_sets import deletion_order, machines_of, may_join_during_upgrade
from guards.simulator.records import MachineRecord, Template
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.cluster import SlowCluster, identity
from tests.rollouts.replicated.model import facts
from tests.rollouts.replicated.model.hooks import AFTER
from tests.rollouts.replicated.repository import apply_spec, flaw_of, stores
from tests.rollouts.replicated.slow_api import Admitted
from tests.rollouts.replicated.storage import Storage
from tests.support.simulator.scale_downs import first_to_lower

DISKLESS = (facts.Defect.DISK, facts.Defect.HOST_AND_DISK)


def spec_of(template: Template) -> str:
    return f"{template.version}/{template.config}"


class Recorder:
    def __init__(self, cluster: SlowCluster) -> None:
        scenario = cluster.scenario
        self.cluster, self.history = cluster, facts.History(scenario.settings, connected=scenario.connected)
        self.history.delays = cluster.delays
        self.notes: list[tuple[float, str]] = []
        """Timestamped messages that appear in the printed timeline but are not evaluated by the safety model."""
        self.faulted: set[str] = set()
        """The machines that suffer from an injected fault."""
        self.defects: dict[str, facts.Defect] = {}
        """The faults of the hardware, by machine."""
        self.deleted_by_hand: set[str] = set()
        self._deleted_on_a_go_ahead: set[str] = set()
        self.ordered: dict[str, facts.Action] = {}
        """The printed remedies that remove a machine or let it go, by the name of the Machine, its set or its pool."""
        self.changed_at = 0.0
        """When a machine or a pool last changed."""
        self.source_broken = False
        hosts = [machine.name for machine in cluster.machines() if machine.pool.name in scenario.storage_pools]
        self._storage = Storage(hosts, scenario.copies, scenario.rebuild, scenario.replenish_after)
        self._storage_due = math.inf
        self._changes = self._revisions = 0
        self._set_replicas: dict[str, int] = {}
        self._templates: dict[str, Template] = {}
        self._updates: dict[str, int] = {}
        """The machines that are being updated in place, each with its number of reboots before the update."""
        self._active_permits: set[tuple] = set()
        self._grants: dict[str, list[facts.Grant]] = {}
        """The permits granted so far, by the UID of the Machine or MachineSet that they apply to."""
        cluster.receiver, cluster.on_log = self, self._log
        if scenario.checked:
            settings = scenario.settings
            cluster.check(
                self._check_passes, stable_seconds=settings.stable_for, skip_for_repair=settings.skip_for_repair
            )
        cluster.event_callbacks.append(lambda: cluster.changes == self._changes or self.observe())
        cluster.listeners.append(self._on_event)
        self.observe()

    def note(self, text: str) -> None:
        self.notes.append((self.cluster.seconds, text))

    def send(self, message) -> None:
        """Record a notification that the run sends."""
        asks_approval = any(" approve " in command for command in message.commands)
        text = "\n".join((message.text, *message.commands))
        self.history.notices.append(facts.Notice(self.cluster.seconds, message.urgent, asks_approval, text))
        self.note(f"notification ({message.event}{', urgent' if message.urgent else ''}): {text}")

    def _log(self, line: str) -> None:
        self.history.log.append(facts.Notice(self.cluster.seconds, text=line))

    @property
    def specs(self) -> set[Template]:
        return set(self._templates.values())

    @property
    def rebuilding(self) -> bool:
        return self._storage_due < math.inf

    def repair_storage(self) -> bool:
        """Repair what the check reports, as far as a person can. Return whether there was anything to repair."""
        pools = self.cluster.scenario.storage_pools
        slots = sum(self.cluster.pool(name).replicas for name in pools)
        self.observe()
        repaired = self._storage.repair(self._hosts(), slots) or self.source_broken
        self.source_broken = False
        self.observe()
        return repaired

    def record_go_ahead(self, name: str, action: facts.Action | None) -> None:
        """Record that `submit --replace` has just deleted this machine."""
        self.deleted_by_hand.add(name)
        self._deleted_on_a_go_ahead.add(name)
        if action:
            self.ordered[name] = action

    def finish(self) -> None:
        self.history.ended = self.cluster.seconds
        for recorded, call in zip(self.history.hook_calls, self.cluster.calls, strict=True):
            recorded.ended, recorded.ok = call.ended, call.ok

    def observe(self) -> None:
        """Add the cluster's latest changes to the history.

        Call this explicitly after a change that alters no API object.
        """
        cluster, states = self.cluster, self.history.states
        self._changes = cluster.changes
        updated = self._apply_specs()
        state = self._state(states[-1].machines if states else {})
        if states:
            self._record_grants(states[-1])
            self._record_departures(states[-1], state, updated)
        self._set_replicas = {each.uid: each.replicas for each in cluster.records_of_kind("MachineSet")}
        if not states or (state.machines, state.pools) != (states[-1].machines, states[-1].pools):
            self.changed_at = state.at
        if not states or state != states[-1]:
            states.append(state)
        status, run = cluster.admission.permit_revisions[-1].status or {}, cluster.active_run
        opened = any(
            not key.startswith("Machine") or key.startswith("MachineDeployment")
            for key in status.get("overrides") or {}
        )
        _track(self.history.pending, bool(self._active_permits or opened or (run and run.approval)), state.at)

    def _apply_specs(self) -> list[MachineRecord]:
        """Let each new spec take effect on its machine, and return the machines whose in-place update has begun."""
        updated = []
        for record in self.cluster.machines():
            if (old := self._templates.get(record.name)) != record.template:
                self._templates[record.name] = record.template
                apply_spec(self.cluster, record, self.observe)
                if old:
                    updated.append(record)
                    self._updates[record.name] = record.reboot_count
            if record.reboot_count > self._updates.get(record.name, math.inf) and record.is_serving:
                del self._updates[record.name]
        return updated

    def _check_passes(self) -> bool:
        states = self.history.states
        index = bisect_right(states, self.cluster.seconds - self.history.settings.source_lag, key=lambda s: s.at)
        return not self.source_broken and states[max(index - 1, 0)].storage_healthy

    def _on_event(self, event: str) -> None:
        cluster, history = self.cluster, self.history
        if event in ("pod-lost", "pod-started"):
            _track(history.pod_gaps, event == "pod-lost", cluster.seconds)
        if event == "pod-started":
            history.runs[-1].pods.append(facts.Pod(cluster.pod, cluster.seconds))
        if event == "pod-ended":
            history.runs[-1].pods[-1].end = cluster.seconds
        if event in ("spec", "pod-started"):
            _track(history.halts, bool(cluster.runs[-1].spec), cluster.seconds)
        if event == "hook":
            call = cluster.calls[-1]
            record = cluster.machine(call.machine)
            in_place = call.values["successor"] == call.machine
            early = call.phase == AFTER and record is not None and (call.machine in self._updates or not in_place)
            history.hook_calls.append(facts.HookCall(call.phase, call.machine, call.started, too_early=early))

    def _hosts(self) -> dict[str, bool]:
        pools = self.cluster.scenario.storage_pools
        hosts = (each for each in self.cluster.machines() if not each.deleted and each.pool.name in pools)
        hosts = (each for each in hosts if self.defects.get(each.name) not in DISKLESS)
        return {each.name: each.is_serving and stores(each) for each in hosts}

    def _state(self, previous: dict[str, facts.Machine]) -> facts.State:
        cluster, now = self.cluster, self.cluster.seconds
        records = [each for each in cluster.machines() if each.deleted is None]
        first = {self._first_of(owner, records) for owner in {each.owner for each in records}}
        machines = {each.name: self._machine(each, previous.get(each.name), each in first) for each in records}
        due = round(self._storage.update(now, self._hosts()), 3)
        if due != self._storage_due:
            self._storage_due = due
            cluster.after(due - now, self.observe)
        version = cluster.control_plane.template.version
        upgraded = all(each.template.version == version for each in cluster.machines(cluster.control_plane))
        pools = {
            pool.name: facts.Pool(
                name=pool.name,
                replicas=pool.replicas,
                control_plane=pool is cluster.control_plane,
                spec=spec_of(pool.template),
                bad_spec=bool(flaw_of(pool.template)),
                can_create=upgraded or pool is cluster.control_plane or may_join_during_upgrade(pool),
                deleting=sum(each.deleted is not None for each in cluster.machines(pool)),
                exempt=pool.name == cluster.scenario.exempt,
                lacks_host=any(not each.server_address for each in records if each.pool is pool),
                stuck=any(each.deleted and each.plan.shutdown == NEVER for each in cluster.machines(pool)),
            )
            for pool in cluster.pools()
        }
        quorum, voters = cluster.etcd.has_quorum, len(cluster.etcd.voters)
        volumes, checked = self._storage.volumes, not cluster.scenario.unchecked
        in_storage = (each for each in machines.values() if volumes and each.pool in cluster.scenario.storage_pools)
        failed_disks = tuple(each.name for each in in_storage if each.has_lost_its_disk)
        return facts.State(now, machines, pools, volumes, self.source_broken, quorum, voters, checked, failed_disks)

    def _first_of(self, owner, records: list[MachineRecord]) -> MachineRecord:
        owned = [each for each in records if each.owner is owner]
        if owner is self.cluster.control_plane:
            return select_for_deletion(owned, find_outdated(owner, owned))
        return deletion_order(owned)[0]

    def _machine(self, record: MachineRecord, old: facts.Machine | None, first_in_line: bool) -> facts.Machine:
        cluster, now, updating = self.cluster, self.cluster.seconds, record.name in self._updates
        if old is None:
            created = now if self.history.states else -math.inf
            old = facts.Machine(record.name, "", created=created, had_node=False, was_ready=record.is_serving)
        if record.is_serving and not old.was_ready:
            cluster.announce("ready")
        member, defect = cluster.etcd.member_of(record), self.defects.get(record.name)
        unavailable_worker = record.pool is not cluster.control_plane and not record.is_reported_available()
        node_ready = record.conditions.get("NodeReady")
        return facts.Machine(
            name=record.name,
            pool=record.pool.name,
            owner=record.owner.name,
            created=old.created,
            outdated=not record.up_to_date,
            first_in_line=first_in_line,
            passed_over=unavailable_worker and first_to_lower(cluster, record.pool) is not record.owner,
            had_node=record.node is not None,
            was_ready=old.was_ready or record.is_serving,
            available=record.is_reported_available() and not updating,
            down_since=None if record.is_serving else old.down_since or now,
            not_ready_since=None if node_ready and node_ready.status == "True" else old.not_ready_since or now,
            bad_spec=bool(flaw_of(record.template)),
            stores=stores(record),
            faulted=record.name in self.faulted,
            updating=updating,
            watched=old.watched if old.had_node or record.node is None else cluster.pod is not None,
            has_host=bool(record.server_address),
            votes=member is not None and member.is_up and not member.is_learner,
            defect=defect,
            defect_since=defect and (old.defect_since or now),
        )

    def _record_grants(self, before: facts.State) -> None:
        cluster = self.cluster
        for revision in cluster.admission.permit_revisions[self._revisions :]:
            entries = [entry for entry in (revision.status or {}).get("permits") or [] if "revokedAt" not in entry]
            active = {identity(each): each for each in entries}
            for key, entry in active.items():
                if key not in self._active_permits:
                    self._record_grant(entry, before)
            self._active_permits = set(active)
        self._revisions = len(cluster.admission.permit_revisions)

    def _record_grant(self, entry: dict, before: facts.State) -> None:
        cluster, victims, spec = self.cluster, [], ""
        record, origin = cluster.find(entry["kind"], entry["name"]), cluster.origins[identity(entry)]
        if entry["kind"] == "Machine":
            victims = [record] if record else []
        elif record:
            spec = spec_of(origin.templates[record.deployment.name])
            if record.generation == entry["generation"]:
                ordered = deletion_order(machines_of(cluster, record))
                victims = ordered[: max(len(ordered) - entry["floor"], 0)]
        names = tuple(each.name for each in victims if each.name in before.machines)
        stored = cluster.admission.permit_revisions[-1].written_at_second
        is_late = any(origin.sent <= each.start < stored for each in cluster.delays)
        grant = facts.Grant(stored, before, names, spec, stored - origin.sent if is_late else 0)
        self.history.grants.append(grant)
        self._grants.setdefault(entry["uid"], []).append(grant)
        cluster.announce("grant")

    def _record_departures(self, before: facts.State, after: facts.State, updated: list[MachineRecord]) -> None:
        gone = [self.cluster.machine(name) for name in before.machines if name not in after.machines]
        groups = [
            [each for each in gone if each.owner is owner] for owner in dict.fromkeys(each.owner for each in gone)
        ]
        for leaving in (*groups, *([each] for each in updated)):
            first, names = leaving[0], tuple(each.name for each in leaving)
            permit = self._permit_used(first)
            keys = (
                (first.name,) if first.name in self.deleted_by_hand else (first.name, first.owner.name, first.pool.name)
            )
            action = next((self.ordered.pop(key) for key in keys if key in self.ordered), None)
            delay = after.at - self._admitted(first).at if permit else 0
            action = None if permit else action
            go_ahead = first.name in self._deleted_on_a_go_ahead
            departure = facts.Departure(after.at, before, names, permit, first in updated, action, delay, go_ahead)
            self.history.departures.append(departure)
            self.cluster.announce("removal")

    def _permit_used(self, machine: MachineRecord) -> facts.Grant | None:
        """Return the permit without which admission would have rejected the write that removed this machine."""
        cluster, owner = self.cluster, machine.owner
        gated = machine if owner is cluster.control_plane else owner
        if machine.name in self.deleted_by_hand:
            return None
        free = math.inf if cluster.scenario.strict else machine.pool.replicas
        if gated is owner and owner.replicas >= min(self._set_replicas[owner.uid], free):
            return None
        admitted = self._admitted(machine)
        status = admitted.cached.status or {}
        overrides = status.get("overrides") or {}
        own = overrides.get(f"{gated.kind}/{gated.name}")
        if f"{machine.pool.kind}/{machine.pool.name}" in overrides or (
            own and own.get("generation", math.inf) >= gated.generation - 1
        ):
            return None
        if not any(each["uid"] == gated.uid and "revokedAt" not in each for each in status.get("permits") or []):
            return None
        visible_until = admitted.at - cluster.admission.cache_lag_seconds + 0.001
        return next(grant for grant in reversed(self._grants[gated.uid]) if grant.at <= visible_until)

    def _admitted(self, machine: MachineRecord) -> Admitted:
        """Return when the write that has just removed this machine was admitted."""
        cluster = self.cluster
        gated = machine if machine.owner is cluster.control_plane else machine.owner
        late = cluster.late_removals.get((gated.uid, cluster.seconds))
        return late or Admitted(cluster.seconds, cluster.admission.cached_revision)


def _track(intervals: list[facts.Interval], holds: bool, now: float) -> None:
    """Begin or end the last interval, so that the list covers the times at which a condition holds."""
    is_open = bool(intervals) and intervals[-1].end == math.inf
    if holds and not is_open:
        intervals.append(facts.Interval(now))
    elif is_open and not holds:
        intervals[-1].end = now
