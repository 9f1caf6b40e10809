"""An operator who knows only the product's output and its manual, and does what they say.

They look at the hardware or the storage only where a message tells them to, such as whether a host is really lost.
"""

import math
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from guards.simulator import faults
from guards.simulator.records import MachineRecord, Pool
from tests.rollouts.replicated.advice import Printed, Rank, commands_in
from tests.rollouts.replicated.cluster import TIMEOUT
from tests.rollouts.replicated.disturbances import CLUSTER, Disturber
from tests.rollouts.replicated.model.facts import Action
from tests.rollouts.replicated.model.way_out import names
from tests.rollouts.replicated.recorder import Recorder
from tests.rollouts.replicated.repository import Repository
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.replicated.typist import Typist
from tests.support.simulator import extra_faults

SETTLED = 100
"""The seconds without a change after which a machine that is down no longer looks as if it were starting."""
BAD_COMMIT = re.compile(r"revert or correct the last change to \w+ ([\w-]+)")
LOST_HOST = re.compile(r"[Ii]f the host of \S+ is lost,(.*?) set replicas of \w+ ([\w-]+) to (\d+)", re.DOTALL)
WARNINGS = re.compile(r"^What not to do:(\n .*)*", re.MULTILINE)
NO_HOST = re.compile(r"wait\w* for (infrastructure|a host)")


@dataclass(frozen=True, slots=True)
class Remedy:
    rank: Rank
    name: str
    message: str
    apply: Callable[[], bool]
    """Carry out the remedy, and return whether it applied."""


class Operator:
    def __init__(self, recorder: Recorder, repository: Repository, terminal: Terminal, disturber: Disturber) -> None:
        self._recorder, self._repository, self._terminal, self._disturber = recorder, repository, terminal, disturber
        self._cluster, self._history = recorder.cluster, recorder.history
        self._tried: set[str] = set()
        self._situation = self._acted = self._remedied = 0.0
        self._explained: tuple[object, str] = (None, "")
        self._then: list[Printed] = []
        """The `submit` that the last remedy's message asked for afterwards."""
        self._scale_later: dict[str, int] = {}
        self.typist = Typist(recorder, terminal)
        self.remedies: list[str] = []

    @property
    def idle(self) -> float:
        """The seconds since anything happened but the passing of time."""
        if self._disturber.under_way or self._recorder.rebuilding:
            return 0
        start, end = self._history.settings.closed or (math.inf, 0)
        window = end if start - TIMEOUT - 300 <= self._cluster.seconds else 0
        hook = self._cluster.calls[-1].started if self._cluster.calls else 0
        run = self._history.runs[-1].started if self._history.runs else 0
        return self._cluster.seconds - max(
            self._history.states[-1].at, self._acted, self._disturber.last_event, window, hook, run
        )

    @property
    def patience(self) -> float:
        """The seconds for which the manual's timers can hold a rollout that needs nobody."""
        settings = self._history.settings
        return max(settings.repair_after, settings.soak) + settings.stable_for + settings.source_lag + 240

    def look(self) -> None:
        """Read what is new, and apply the least destructive remedy that has not been tried in this situation."""
        situation = max(self._recorder.changed_at, self._disturber.last_event)
        if situation != self._situation:
            self._situation, self._tried = situation, set()
        remedies = [each for each in self._remedies() if each.name not in self._tried and self._is_time_for(each)]
        for remedy in sorted(remedies, key=lambda each: each.rank):
            if remedy.name not in self._tried and remedy.apply():
                self._tried.add(remedy.name)
                self._after(remedy)
                return

    def finish_scaling(self) -> bool:
        """Scale down what a `[scale-down]` message told to postpone. Return whether there was any."""
        pending, self._scale_later = self._scale_later, {}
        for name, replicas in pending.items():
            self._scale(self._cluster.pool(name), replicas)
        return bool(pending)

    def _after(self, remedy: Remedy) -> None:
        self._acted = self._cluster.seconds
        self._remedied = self._remedied if remedy.rank is Rank.ROUTINE else self._acted
        self.remedies.append(remedy.name)
        if remedy.rank is Rank.RUN:
            self._then = []
        elif "hen start a run:" in remedy.message and not self._cluster.active_run:
            self._then = [each for each in commands_in(remedy.message) if " submit " in each.command][:1]
        if remedy.rank not in (Rank.ROUTINE, Rank.RUN):
            self._disturber.stopped = True
        again = " approve " if remedy.rank is Rank.RUN else " submit "
        self._tried = {name for name in self._tried if again not in name or "/nudge=" in remedy.name}
        self._recorder.observe()

    def _is_time_for(self, remedy: Remedy) -> bool:
        run = self._cluster.active_run
        if " approve " in remedy.name:
            return bool(run and run.asks_approval)
        if remedy.rank is Rank.ROUTINE:
            return not (remedy.name.startswith("argo resume") and self._disturber.under_way)
        if remedy.rank is Rank.RUN and run is None:
            hasty = not self._cluster.scenario.patient and not self._disturber.stopped
            hasty = hasty and "hen start a run:" not in self._history.runs[-1].message
            return self.idle >= SETTLED or self._is_calm() or (hasty and self._history.runs[-1].outcome != "refused")
        return self.idle >= (self.patience if run and remedy.rank >= Rank.RUN else SETTLED)

    def _is_calm(self) -> bool:
        """Return whether `status` would show no machine down, or the last thing that happened was a remedy."""
        whole = all(machine.available for machine in self._history.states[-1].machines.values())
        return whole or (self._disturber.stopped and self._remedied > self._history.runs[-1].ended)

    # Reading

    def _messages(self) -> Iterator[str]:
        """Yield the messages that are not outdated by a change of the cluster, newest first, and then `explain`."""
        history, run = self._history, self._history.runs[-1]
        since = max(self._recorder.changed_at, self._disturber.last_event, run.started)
        if run.ended is None:
            recent = [each for each in (*history.log[-40:], *history.notices[-10:]) if each.at >= run.started]
            recent.sort(key=lambda notice: -notice.at)
            yield from (each.text for each in recent if each.at >= since and "[approval]" not in each.text)
            asked = next((each for each in recent if "capi-rollout approve" in each.text), None)
            if asked and self._cluster.active_run.asks_approval and not self._committed_since(asked.at):
                yield asked.text
        elif run.ended >= since and run.ended >= self._remedied:
            yield run.message
        if run.ended is not None or self.idle >= self.patience:
            yield self._explain()

    def _committed_since(self, at: float) -> bool:
        states = self._history.between(at, self._cluster.seconds)
        return len({tuple(pool.spec for pool in state.pools.values()) for state in states}) > 1

    def _explain(self) -> str:
        moment = self._situation, self._acted, len(self._history.runs), self._history.runs[-1].ended, self.idle // 300
        if moment != self._explained[0]:
            self._explained = moment, self._terminal.run(f"capi-rollout explain {CLUSTER}").text
            self._recorder.note(f"$ capi-rollout explain\n{self._explained[1]}")
        return WARNINGS.sub("", self._explained[1])

    def _remedies(self) -> Iterator[Remedy]:
        for message in self._messages():
            yield from self._in_prose(message)
            # A last run confirms a claim that nothing is left, so that the judges of a successful run apply.
            confirm = f"capi-rollout submit {CLUSTER}" if message.startswith("No rollout is in progress") else ""
            for printed in commands_in(confirm or message):
                yield Remedy(printed.rank, printed.command, message, partial(self.typist.type, printed))
        for printed in self._then:
            yield Remedy(printed.rank, printed.command, printed.message, partial(self.typist.type, printed))

    def _in_prose(self, message: str) -> Iterator[Remedy]:
        cluster = self._cluster
        if "[check]" in message or "check storage" in message:
            yield Remedy(Rank.CAUSE, "repair the storage", message, self._repair_storage)
        for first, name, replicas in LOST_HOST.findall(message):
            lose = partial(self._lose, name, int(replicas), first)
            yield Remedy(Rank.CAUSE, "scale a lost host away", message, lose)
        failed = self._history.runs[-1].ended is not None
        down = [
            each
            for each in cluster.machines()
            if not each.available() and not each.deleted and names(message, each.name)
        ]
        stuck = failed or "[deadlock]" in message or BAD_COMMIT.search(message)
        for machine in down if stuck and NO_HOST.search(message) else ():
            yield Remedy(Rank.CAUSE, "scale a lost host away", message, partial(self._lose, machine.pool.name))
        new = [each for each in down if each.up_to_date and self._is_new(each) and each.server]
        for name in BAD_COMMIT.findall(message) or [each.pool.name for each in new if failed]:
            yield Remedy(Rank.CAUSE, "revert or correct a commit", message, partial(self._undo, name))
        if "[scale-down]" in message:
            yield Remedy(Rank.CAUSE, "postpone a scale-down", message, partial(self._postpone, message))
        for machine in down if stuck else ():
            yield Remedy(Rank.REPAIR, f"repair {machine.name}", message, partial(self._repair, machine))

    def _is_new(self, machine: MachineRecord) -> bool:
        """Return whether a rollout gave the machine its spec."""
        history = self._history
        updated = any(each.in_place and machine.name in each.machines for each in history.departures)
        changed = history.states[0].pools[machine.pool.name].spec != history.states[-1].pools[machine.pool.name].spec
        return changed and (updated or machine.name not in history.states[0].machines)

    # Remedies in prose

    def _did(self, text: str) -> bool:
        self._recorder.note(f"OPERATOR {text}")
        return True

    def _repair_storage(self) -> bool:
        return self._recorder.repair_storage() and self._did("repairs what the check reports")

    def _undo(self, name: str) -> bool:
        if self._cluster.scenario.reverts and (reverted := self._repository.revert(name)):
            return self._did(f"reverts the last commit to {', '.join(reverted)}")
        self._repository.commit(name)
        return self._did(f"commits a corrected configuration to {name}")

    def _lose(self, name: str, replicas: int | None = None, first: str = "") -> bool:
        """Scale a pool down if a host is really lost. Unless told otherwise, the control plane gets a new server."""
        pool = self._cluster.pool(name)
        if not any(not each.server and not each.deleted for each in self._cluster.machines(pool)):
            return False
        if replicas is None and pool is self._cluster.control_plane:
            waits = any(not each.server and each.node is None for each in self._cluster.machines(pool))
            return waits and not self._cluster.servers.add(name) and self._did("adds a server to the control plane")
        hosts = sum(bool(each.server) for each in self._cluster.machines(pool))
        for printed in commands_in(first) if pool.replicas > hosts else ():
            self.typist.type(printed)
        return pool.replicas > hosts and self._scale(pool, pool.replicas - 1 if replicas is None else replicas)

    def _postpone(self, message: str) -> bool:
        for pool in self._cluster.pools():
            count = sum(not each.deleted for each in self._cluster.machines(pool))
            if count > pool.replicas and f"{pool.kind} {pool.name}" in message:
                self._scale_later[pool.name] = pool.replicas
                return self._scale(pool, count)
        return False

    def _scale(self, pool: Pool, replicas: int) -> bool:
        if not self._cluster.accepts(pool, replicas):
            command, state = f"set replicas of {pool.name} to {replicas}", self._history.states[-1]
            self._history.actions.append(Action(self._cluster.seconds, state, command, "", "the API server rejects it"))
            return True
        self._cluster.change(pool.name, replicas=replicas)
        return self._did(f"sets replicas of {pool.name} to {replicas}")

    def _repair(self, machine: MachineRecord) -> bool:
        """Follow "Stuck machines" for a failed machine that is up to date, or one of two in the control plane."""
        cluster = self._cluster
        endangers_quorum = machine.pool is cluster.control_plane and cluster.down_now("control-plane") > 1
        if machine.name not in self._recorder.faulted or not (machine.up_to_date or endangers_quorum):
            return False
        if machine.server:
            self._recorder.faulted.discard(machine.name)
            extra_faults.recover(cluster, machine.name)
            cluster.poke(machine.pool)
            return self._did(f"repairs {machine.name}")
        if endangers_quorum:
            return False
        self._recorder.deleted_by_hand.add(machine.name)
        faults.delete(cluster, machine.name)
        return self._did(f"deletes {machine.name}, whose host is lost")
