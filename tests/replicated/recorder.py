"""Record the simulator's states as a history for the safety model, and derive the health check's result from it."""

import math
from bisect import bisect_right

from guards.shared.naming import ETCD_LEAVING
from guards.simulator.control_plane import next_to_go, outdated_in
from guards.simulator.deployments import deletion_order, machines_of
from guards.simulator.records import MachineRecord, Template
from guards.simulator.timing import NEVER
from tests.replicated.cluster import SlowCluster
from tests.replicated.model import facts
from tests.replicated.storage import Storage

BAD_SPECS = {"never-ready": "ready", "no-node": "boot"}
"""A map from the name suffix of a bad machine configuration to the startup step at which its machines hang."""


def stuck_step(template: Template) -> str | None:
    return next((step for suffix, step in BAD_SPECS.items() if template.config.endswith(suffix)), None)


def spec_of(template: Template) -> str:
    return f"{template.version}/{template.config}"


class Recorder:
    def __init__(self, cluster: SlowCluster) -> None:
        scenario = cluster.scenario
        self.cluster, self.history = cluster, facts.History(scenario.settings)
        self.notes: list[tuple[float, str]] = []
        """Timestamped messages that appear in the printed timeline but are not evaluated by the safety model."""
        self.dead: set[str] = set()
        self.source_broken = False
        hosts = [machine.name for machine in cluster.machines() if machine.pool.name in scenario.storage_pools]
        self._storage = Storage(hosts, scenario.copies, scenario.rebuild, scenario.replenish_after)
        self._storage_due = math.inf
        self._version = self._revisions = 0
        self._set_replicas: dict[str, int] = {}
        self._active_permits: set[tuple] = set()
        self._grants: dict[str, list[facts.Grant]] = {}
        """The permits granted so far, by the UID of the Machine or MachineSet that they apply to."""
        cluster.healthy, cluster.receiver = self._check_passes, self
        cluster.each_event.append(lambda: cluster.version == self._version or self.observe())
        cluster.listeners.append(self._track_pod)
        self.observe()

    def note(self, text: str) -> None:
        self.notes.append((self.cluster.seconds, text))

    def send(self, message) -> None:
        """Record a notification that the run sends."""
        asks_approval = any(" approve " in command for command in message.commands)
        self.history.notices.append(facts.Notice(self.cluster.seconds, message.urgent, asks_approval))
        self.note(f"notification ({message.event}{', urgent' if message.urgent else ''}): {message.text}")

    def observe(self) -> None:
        """Add the cluster's latest changes to the history.

        Call this explicitly after a change that alters no API object.
        """
        cluster, states = self.cluster, self.history.states
        self._version = cluster.version
        state = self._state(states[-1].machines if states else {})
        if states:
            self._record_grants(states[-1])
            self._record_departures(states[-1], state)
        self._set_replicas = {each.uid: each.replicas for each in cluster.all("MachineSet")}
        if not states or state != states[-1]:
            states.append(state)

    def _check_passes(self) -> bool:
        states = self.history.states
        index = bisect_right(states, self.cluster.seconds - self.history.settings.source_lag, key=lambda s: s.at)
        return not self.source_broken and states[max(index - 1, 0)].storage_healthy

    def _track_pod(self, event: str) -> None:
        gaps = self.history.pod_gaps
        in_gap = bool(gaps) and gaps[-1].end == math.inf
        if event == "pod-lost" and not in_gap:
            gaps.append(facts.Interval(self.cluster.seconds))
        elif event == "pod-started" and in_gap:
            gaps[-1].end = self.cluster.seconds

    def _state(self, previous: dict[str, facts.Machine]) -> facts.State:
        cluster, now = self.cluster, self.cluster.seconds
        records = [each for each in cluster.machines() if each.deleted is None]
        first = {self._first_of(owner, records) for owner in {each.owner for each in records}}
        machines = {each.name: self._machine(each, previous.get(each.name), each in first) for each in records}
        hosts = {each.name: each.serving for each in records if each.pool.name in cluster.scenario.storage_pools}
        due = round(self._storage.update(now, hosts), 3)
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
                bad_spec=stuck_step(pool.template) is not None,
                can_create=upgraded or pool is cluster.control_plane,
                deleting=sum(each.deleted is not None for each in cluster.machines(pool)),
            )
            for pool in cluster.pools()
        }
        return facts.State(now, machines, pools, self._storage.volumes, self.source_broken)

    def _first_of(self, owner, records: list[MachineRecord]) -> MachineRecord:
        owned = [each for each in records if each.owner is owner]
        if owner is self.cluster.control_plane:
            return next_to_go(owned, outdated_in(owner, owned))
        return deletion_order(owned)[0]

    def _machine(self, record: MachineRecord, old: facts.Machine | None, first_in_line: bool) -> facts.Machine:
        cluster, now, step = self.cluster, self.cluster.seconds, stuck_step(record.template)
        if old is None:
            created = now if self.history.states else -math.inf
            old = facts.Machine(record.name, "", created=created, had_node=False, was_ready=record.serving)
            if step:
                cluster.plan(record.name, **{step: NEVER})
        if record.serving and not old.was_ready:
            cluster.announce("ready")
        node_ready = record.conditions.get("NodeReady")
        return facts.Machine(
            name=record.name,
            pool=record.pool.name,
            owner=record.owner.name,
            created=old.created,
            outdated=not record.up_to_date,
            first_in_line=first_in_line,
            had_node=record.node is not None,
            was_ready=old.was_ready or record.serving,
            available=record.available(),
            down_since=None if record.serving else old.down_since or now,
            not_ready_since=None if node_ready and node_ready.status == "True" else old.not_ready_since or now,
            bad_spec=step is not None,
            dead=record.name in self.dead,
            watched=old.watched if old.had_node or record.node is None else cluster.pod is not None,
        )

    def _record_grants(self, before: facts.State) -> None:
        cluster = self.cluster
        for revision in cluster.admission.revisions[self._revisions :]:
            entries = [entry for entry in (revision.status or {}).get("permits") or [] if "revokedAt" not in entry]
            active = {tuple(map(each.get, ("uid", "generation", "floor", "grantedAt"))): each for each in entries}
            for key, entry in active.items():
                if key not in self._active_permits:
                    self._record_grant(entry, before)
            self._active_permits = set(active)
        self._revisions = len(cluster.admission.revisions)

    def _record_grant(self, entry: dict, before: facts.State) -> None:
        cluster, victims, spec = self.cluster, [], ""
        record = cluster.find(entry["kind"], entry["name"])
        if entry["kind"] == "Machine":
            victims = [record] if record else []
        elif record:
            spec = spec_of(cluster.last_read[record.deployment.name])
            if record.generation == entry["generation"]:
                ordered = deletion_order(machines_of(cluster, record))
                victims = ordered[: max(len(ordered) - entry["floor"], 0)]
        names = tuple(each.name for each in victims if each.name in before.machines)
        grant = facts.Grant(cluster.admission.revisions[-1].seconds, before, names, spec)
        self.history.grants.append(grant)
        self._grants.setdefault(entry["uid"], []).append(grant)
        cluster.announce("grant")

    def _record_departures(self, before: facts.State, after: facts.State) -> None:
        gone = [self.cluster.machine(name) for name in before.machines if name not in after.machines]
        for owner in dict.fromkeys(each.owner for each in gone):
            leaving = [each for each in gone if each.owner is owner]
            names = tuple(each.name for each in leaving)
            self.history.departures.append(facts.Departure(after.at, before, names, self._permit_used(leaving[0])))
            self.cluster.announce("removal")

    def _permit_used(self, machine: MachineRecord) -> facts.Grant | None:
        """Return the permit without which admission would have rejected the write that removed this machine."""
        owner = machine.owner
        if owner is self.cluster.control_plane:
            gated, uid = ETCD_LEAVING in machine.annotations, machine.uid
        else:
            gated, uid = owner.replicas < min(self._set_replicas[owner.uid], machine.pool.replicas), owner.uid
        if not gated:
            return None
        visible_until = self.cluster.seconds - self.cluster.admission.lag + 0.001
        return next(grant for grant in reversed(self._grants[uid]) if grant.at <= visible_until)
