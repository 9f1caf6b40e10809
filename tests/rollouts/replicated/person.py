"""An operator who knows only the product's output and its manual, and does what they say.

They look at the hardware or the storage only where a message tells them to, such as whether a host is really lost.
Their own monitoring tells them which machine has a fault of its hardware, and the manual which command to begin with.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from guards.simulator.records import MachineRecord, PoolRecord, Template
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.advice import SCALE, Printed, Rank, commands_in, remedies_in
from tests.rollouts.replicated.cluster import TIMEOUT
from tests.rollouts.replicated.disturbances import CLUSTER, Disturber
from tests.rollouts.replicated.model.facts import Action, Defect
from tests.rollouts.replicated.model.hooks import AFTER
from tests.rollouts.replicated.model.way_out import names
from tests.rollouts.replicated.offers import record_explain
from tests.rollouts.replicated.recorder import Recorder
from tests.rollouts.replicated.repository import Repository, flaw_of, stores
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.replicated.typist import Typist
from tests.support.simulator import extra_faults

SETTLED = 100
"""The seconds without a change after which a machine that is down no longer looks as if it were starting."""
MINUTE = 60.0
UNDO = "revert or correct a commit"
BAD_COMMIT = re.compile(r"correct the (?:last change to|spec of) \w+ ([\w-]+)")
LOST_HOST = re.compile(r"[Ii]f the host of (\S+) is lost")
NEW_TEMPLATE = re.compile(r"[Cc]hange the template of \w+ ([\w-]+) in git")
SPEC_AT_FAULT = re.compile(r"[Ii]f the spec of (\S+) is at fault")
LAST_WORKER = re.compile(r"wipes (\S+), the pool's last worker")
AT_FAULT = re.compile(r"[Ii]f the (?:spec or the )?host of (\S+) (?:is|was) at fault")
HOST_AT_FAULT = re.compile(r"[Ii]f the host of (\S+) was at fault")
REVERT = re.compile(r"[Rr]evert \w+ ([\w-]+) to (.+?) in git")
TAKE_DOWN = re.compile(r"[Tt]ake (\S+) down")
AFTER_A_FIX = re.compile(r"\s*(Then|[Rr]epair) ")
"""The beginning of a remedy whose run is only for the time after a repair."""
OVER_BUDGET = re.compile(r"\[(G2|G5|budget-left)\]|(not Ready|missing or unavailable) .*\), \d+ allowed")
TRANSIENT = re.compile(r"\[(approval|heartbeat)\]")
"""The waits that can end without a change of any machine, so that a log line about them may be outdated."""
WARNINGS = re.compile(r"^What not to do:(\n .*)*", re.MULTILINE)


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
        self._judged: tuple[float, str] | None = None
        self._then: list[Printed] = []
        """The `stop` and `submit` with which the last remedy ends."""
        self._planned = 0.0
        """When the last remedy was read, or -1 if the steps in `_then` are not from the product's output."""
        self._taken_down = -MINUTE
        """When a remedy last had a machine taken down, which must last for a minute before its run."""
        self._spares: set[str] = set()
        """The machines for whose lost host a spare has been added."""
        self._scale_later: dict[str, int] = {}
        self._attempts: set[tuple] = set()
        """The remedies of several steps that were taken, each with the machines and replicas of that time."""
        self.typist = Typist(recorder, terminal)
        self.remedies: list[str] = []

    @property
    def idle(self) -> float:
        """The seconds since anything happened but the passing of time."""
        if self._disturber.under_way or self._recorder.rebuilding:
            return 0
        now = self._cluster.seconds
        waits = [each.end for each in self._history.closed_times(now) if each.start - TIMEOUT - 300 <= now]
        waits.append(self._history.clock_behind.end)
        hook = self._cluster.calls[-1].started if self._cluster.calls else 0
        run = self._history.runs[-1].started if self._history.runs else 0
        return now - max(self._history.states[-1].at, self._acted, self._disturber.last_event, *waits, hook, run)

    @property
    def patience(self) -> float:
        """The seconds for which the manual's timers can hold a rollout that needs nobody."""
        settings = self._history.settings
        return max(settings.repair_after, settings.soak) + settings.stable_for + settings.source_lag + 240

    @property
    def has_more_to_do(self) -> bool:
        """Whether a command is under way, or the steps of a remedy are left."""
        return bool(self._terminal.submitted or self.typist.is_asked or self._then)

    def look(self) -> None:
        """Read what is new, and apply the least destructive remedy that has not been tried in this situation."""
        if self.typist.is_asked:
            return
        situation = max(self._recorder.changed_at, self._disturber.last_event)
        if situation != self._situation:
            self._situation, self._tried = situation, set()
        self._tried = {name for name in self._tried if not name.startswith("then ")}
        remedies = [each for each in self._remedies() if each.name not in self._tried and self._is_time_for(each)]
        for remedy in sorted(remedies, key=lambda each: (not self._ends_a_loop(each), each.rank)):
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
        if remedy.rank is Rank.RUN and not remedy.name.startswith("then "):
            self._then = []
        elif remedy.name == UNDO and not self._cluster.active_run:
            self._then = [each for each in commands_in(remedy.message) if BAD_COMMIT.search(each.remedy)][:1]
            self._planned = self._acted
        if remedy.rank not in (Rank.ROUTINE, Rank.RUN):
            self._disturber.stopped = True
        again = " approve " if self._terminal.submitted or remedy.rank is Rank.RUN else " submit "
        self._tried = {
            name for name in self._tried if again not in name or "; then " in name or "/nudge=" in remedy.name
        }
        self._recorder.observe()

    def _ends_a_loop(self, remedy: Remedy) -> bool:
        """Return whether the remedy gets past a hook that has failed three times in a row. No rerun would help."""
        calls = [each for each in self._cluster.calls if each.phase == AFTER][-3:]
        if len(calls) < 3 or any(each.ok for each in calls) or self._cluster.active_run:
            return False
        successor = self._cluster.machine(calls[-1].values["successor"])
        replaces_the_cause = successor and not stores(successor) and names(remedy.name, f"--replace {successor.name}")
        return " --hooks-of " in remedy.name or bool(replaces_the_cause)

    def _is_time_for(self, remedy: Remedy) -> bool:
        run = self._cluster.active_run
        if " approve " in remedy.name:
            return bool(run and run.asks_approval)
        if remedy.name.startswith("then ") and self._cluster.seconds < self._taken_down + MINUTE:
            return False
        if remedy.name.startswith("then ") and run:
            return True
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
        if self.typist.refusal.at >= max(since, self._remedied):
            yield self.typist.refusal.text
        if run.ended is None:
            recent = [each for each in (*history.log[-40:], *history.notices[-10:]) if each.at >= run.started]
            recent.sort(key=lambda notice: -notice.at)
            yield from (each.text for each in recent if each.at >= since and not TRANSIENT.search(each.text))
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
        # What was printed while a machine was still settling is read again before anything is destroyed.
        moment += (self.idle >= SETTLED and "which can lose data" in self._explained[1],)
        if moment != self._explained[0]:
            text = self._terminal.run(f"capi-rollout explain {CLUSTER}").text
            if (self._situation, text) != self._judged:
                self._recorder.note(f"$ capi-rollout explain\n{text}")
                record_explain(self._recorder, self._terminal)
            self._explained, self._judged = (moment, text), (self._situation, text)
        return WARNINGS.sub("", self._explained[1])

    def _remedies(self) -> Iterator[Remedy]:
        if self._cluster.active_run is None:
            self._then = [each for each in self._then if " stop " not in each.command]
        for printed in self._then[:1]:
            yield Remedy(Rank.RUN, f"then {printed.command}", printed.message, partial(self._continue, printed))
            return
        for message in self._messages():
            yield from self._in_prose(message)
            # A last run confirms a claim that nothing is left, so that the judges of a successful run apply.
            is_over = message.startswith("No rollout is in progress") and not self._knows_of_a_defect
            yield from self._in_steps(f"capi-rollout submit {CLUSTER}" if is_over else message)
        yield from self._for_faulty_hardware()

    @property
    def _knows_of_a_defect(self) -> bool:
        return any(each.defect for each in self._history.states[-1].machines.values())

    @property
    def _is_fixed(self) -> bool:
        return all(each.available and not each.defect for each in self._history.states[-1].machines.values())

    def _continue(self, printed: Printed) -> bool:
        self._then = self._then[1:]
        granted = self._history.grants[-1].at if self._history.grants else 0  # the active run may have done the rest
        return self.typist.type(printed, is_due=self._planned >= max(self._disturber.last_event, granted))

    def _in_steps(self, message: str) -> Iterator[Remedy]:
        """Yield each command. A remedy that scales a pool or gives something up is taken whole or not at all."""
        commands = commands_in(message)
        whole = [each for each in remedies_in(message) if SCALE.search(each) and "scale down after" not in each]
        whole += filter(NEW_TEMPLATE.search, remedies_in(message))
        whole += [each.remedy for each in commands if each.rank in (Rank.REPAIR, Rank.NAME)]
        for text in dict.fromkeys(whole):
            ranks = (each.rank for each in commands if each.remedy == text and each.rank is not Rank.RUN)
            rank = max((Rank.CAUSE, *ranks))
            yield Remedy(rank, text, text, partial(self.carry_out, text, message))
        for printed in (each for each in commands if each.remedy not in whole):
            yield Remedy(printed.rank, printed.command, message, partial(self._type, printed))

    def _type(self, printed: Printed) -> bool:
        is_printed = printed.message != printed.command
        return self.typist.type(printed, is_due=is_printed and (self._is_fixed or not printed.is_follow_up))

    def _for_faulty_hardware(self) -> Iterator[Remedy]:
        """Yield the manual's command for each faulty machine, or the repair of a host that has only lost power."""
        for name, machine in self._history.states[-1].machines.items():
            if machine.defect is Defect.POWER and (self._cluster.scenario.patient or self.typist.needs([name])):
                yield Remedy(Rank.REPAIR, f"repair {name}", "", partial(self._repair, self._cluster.machine(name)))
            if self._gets_a_spare(name) and name not in self._spares:
                yield Remedy(Rank.CAUSE, "add a host", "", partial(self._add_spare, name))
            elif machine.defect:
                steps = [f"capi-rollout stop {CLUSTER}"] * bool(self._cluster.active_run)
                text = "; then ".join((*steps, f"capi-rollout submit {CLUSTER} --replace {name}"))
                yield Remedy(Rank.NAME, f"the manual: {text}", text, partial(self._follow_the_manual, text))

    def _gets_a_spare(self, name: str) -> bool:
        """The manual warns against retiring a worker with data if the others lack room, or the gate lets it go."""
        machine, scenario = self._history.states[-1].machines[name], self._cluster.scenario
        slots = sum(self._cluster.pool(pool).replicas for pool in scenario.storage_pools)
        has_data = scenario.copies > 0 and machine.pool in scenario.storage_pools
        may_retire = machine.pool in scenario.workers and (
            not has_data or (scenario.strict and slots > scenario.copies)
        )
        return machine.defect is Defect.LOST and (scenario.has_spare or not may_retire)

    def _add_spare(self, name: str) -> bool:
        self._spares.add(name)
        self._cluster.servers.add(self._cluster.machine(name).pool.name)
        return self._did(f"adds a spare for the host of {name}")

    def _follow_the_manual(self, text: str) -> bool:
        is_taken, self._planned = self.carry_out(text, text), -1
        return is_taken

    def _in_prose(self, message: str) -> Iterator[Remedy]:
        cluster = self._cluster
        if "[check]" in message or "check storage" in message:
            yield Remedy(Rank.CAUSE, "repair the storage", message, self._repair_storage)
        if "[check]" in message or "[hook]" in message:  # looking for the cause, they find the machine without storage
            for name in {each.pool.name for each in cluster.machines() if each.up_to_date and not stores(each)}:
                yield Remedy(Rank.CAUSE, UNDO, message, partial(self._undo, name))
        failed = self._history.runs[-1].ended is not None
        down = [
            each
            for each in cluster.machines()
            if not each.is_reported_available() and not each.deleted and names(message, each.name)
        ]
        stuck = failed or "[deadlock]" in message or BAD_COMMIT.search(message)
        for machine in (each for each in down if stuck and not (each.server_address or self._gets_a_spare(each.name))):
            yield from self._for_lost_host(machine, message)
        if failed and OVER_BUDGET.search(message):
            repair = f"capi-rollout submit {CLUSTER} --repair"
            yield Remedy(Rank.REPAIR, f"the manual: {repair}", message, partial(self._follow_the_manual, repair))
        new = [each for each in down if each.up_to_date and self._is_new(each) and each.server_address]
        for name in BAD_COMMIT.findall(message) or [each.pool.name for each in new if failed]:
            yield Remedy(Rank.CAUSE, UNDO, message, partial(self._undo, name))
        if "[scale-down]" in message:
            yield Remedy(Rank.CAUSE, "postpone a scale-down", message, partial(self._postpone, message))
        for machine in (each for each in down if stuck or "[check]" in message or self.typist.needs([each.name])):
            yield Remedy(Rank.REPAIR, f"repair {machine.name}", message, partial(self._repair, machine))

    def _for_lost_host(self, machine: MachineRecord, message: str) -> Iterator[Remedy]:
        """Yield what the manual advises if no printed remedy applies: a new host, or a smaller pool."""
        cluster, pool = self._cluster, machine.pool
        members = [each for each in cluster.machines(pool) if not each.deleted]
        holders = [each.name for each in members if each.server_address]
        if pool is cluster.control_plane or (len(holders) == 1 and self.typist.needs(holders)):
            yield Remedy(Rank.CAUSE, "add a host", message, partial(self._add_host, pool))
            return
        if machine.node and not all(each.up_to_date for each in members):
            return  # during a rollout, the manual refers to `explain`
        steps = [f"if the host of {machine.name} is lost"]
        several = sum(not each.server_address for each in members) > 1 or cluster.count_down_replicas("workers") > 1
        steps.append(f"kubectl -n default annotate machines.cluster.x-k8s.io {machine.name} {DELETE_MACHINE}=true")
        if len(members) <= pool.replicas and cluster.accepts(pool, pool.replicas - 1):
            steps.append(f"set replicas of {pool.kind} {pool.name} to {pool.replicas - 1}")
        elif not several:
            return
        steps.append(f"capi-rollout submit {CLUSTER} --replace {machine.name}")
        text = "; then ".join(steps)
        yield Remedy(Rank.REPAIR, text, text, partial(self._follow_the_manual, text))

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
        if not self._history.states[-1].pools[name].bad_spec:
            return False
        if self._cluster.scenario.reverts and (reverted := self._repository.revert(name)):
            return self._did(f"reverts the last commit to {', '.join(reverted)}")
        self._repository.commit(name)
        return self._did(f"commits a corrected configuration to {name}")

    def carry_out(self, remedy: str, message: str) -> bool:
        """Take all steps of a remedy, if its conditions are true."""
        cluster, scale = self._cluster, SCALE.search(remedy)
        # A notification repeats its commands below its text.
        commands = [*{each.command: each for each in commands_in(message) if each.remedy == remedy}.values()]
        if not (all(map(self._is_lost, LOST_HOST.findall(remedy))) and all(map(self.typist.conditions_hold, commands))):
            return False
        if not self._fits_the_specs(remedy) or self.typist.needs(LAST_WORKER.findall(remedy)):
            return False
        if (AFTER_A_FIX.match(remedy) and not self._is_fixed) or any(map(self._is_sound, AT_FAULT.findall(remedy))):
            return False
        pool, replicas = (cluster.pool(scale[1]), int(scale[2])) if scale else (None, 0)
        machines = self._history.states[-1].machines.values()
        shape = *((each.name, each.available) for each in machines), *(each.replicas for each in cluster.pools())
        shape += (self._disturber.last_event,)
        if (remedy, shape) in self._attempts or (scale and replicas == pool.replicas):
            return False
        self._attempts.add((remedy, shape))
        runs = [each for each in commands if each.rank in (Rank.RUN, Rank.NAME)]
        for printed in (each for each in commands if each not in runs):
            self.typist.type(printed)
        self._prepare_a_retry(remedy)
        if outdated := NEW_TEMPLATE.search(remedy):
            self._repository.commit(outdated[1])
            self._did(f"commits a new template to {outdated[1]}")
        if scale:
            self._recorder.ordered[pool.name] = Action(cluster.seconds, self._history.states[-1], scale[0], message)
            self._scale(pool, replicas)
        self._then, self._planned = runs, cluster.seconds
        return True

    def _is_sound(self, name: str) -> bool:
        machine = self._history.states[-1].machines.get(name)
        return machine is not None and machine.available and not (machine.faulted or machine.bad_spec)

    def _fits_the_specs(self, remedy: str) -> bool:
        """Return whether the spec that the remedy blames is bad, and any that it keeps or restores is good."""
        blamed = [self._cluster.machine(name) for name in SPEC_AT_FAULT.findall(remedy)]
        if not all(each and flaw_of(each.template) for each in blamed):
            return False
        if any(
            (each := self._cluster.machine(name)) and flaw_of(each.template) for name in HOST_AT_FAULT.findall(remedy)
        ):
            return False
        return not any(flaw_of(self._edited(pool, values)) for pool, values in REVERT.findall(remedy))

    def _edited(self, pool: str, values: str) -> Template:
        """Return the pool's template with the printed values, such as `version v1.35.0 and TalosConfigTemplate a-1`."""
        fields = {"version": "version", "TalosConfigTemplate": "config", "KubeadmConfigTemplate": "config"}
        pairs = (value.split() for value in values.split(" and "))
        return replace(self._cluster.pool(pool).template, **{fields[name]: value for name, value in pairs})

    def _prepare_a_retry(self, remedy: str) -> None:
        for pool, values in REVERT.findall(remedy):
            self._repository.restore(pool, self._edited(pool, values))
            self._did(f"reverts {pool} to {values}")
        for pool in BAD_COMMIT.findall(remedy) if SPEC_AT_FAULT.search(remedy) else ():
            self._undo(pool)
        for name in TAKE_DOWN.findall(remedy):
            faults.not_ready(self._cluster, name)
            self._taken_down = self._cluster.seconds
            self._did(f"stops the kubelet of {name}")

    def _is_lost(self, name: str) -> bool:
        """Return whether the machine's host has died, or it has no host and will get none."""
        if (machine := self._cluster.machine(name)) is None or (name in self._spares and not machine.deleted):
            return False
        wiping = [each for each in self._cluster.machines(machine.pool) if each.deleted and each.server_address]
        returning = [each for each in wiping if each.plan.shutdown != NEVER]
        if machine.server_address:
            return machine in wiping and machine not in returning
        return machine.node is not None or not returning

    def _add_host(self, pool: PoolRecord) -> bool:
        machines = self._cluster.machines(pool)
        waits = any(each.node is None and not each.deleted and self._is_lost(each.name) for each in machines)
        return waits and not self._cluster.servers.add(pool.name) and self._did(f"adds a server to {pool.name}")

    def _postpone(self, message: str) -> bool:
        for pool in self._cluster.pools():
            count = sum(not each.deleted for each in self._cluster.machines(pool))
            if count > pool.replicas and f"{pool.kind} {pool.name}" in message:
                self._scale_later[pool.name] = pool.replicas
                return self._scale(pool, count)
        return False

    def _scale(self, pool: PoolRecord, replicas: int) -> bool:
        if not self._cluster.accepts(pool, replicas):
            command, state = f"set replicas of {pool.name} to {replicas}", self._history.states[-1]
            self._history.actions.append(Action(self._cluster.seconds, state, command, "", "the API server rejects it"))
            return True
        self._cluster.change_pool_spec(pool.name, replicas=replicas)
        return self._did(f"sets replicas of {pool.name} to {replicas}")

    def _repair(self, machine: MachineRecord) -> bool:
        """Follow "Stuck machines" for a failed machine that no run can replace.

        That is one that is up to date, or that etcd or a volume cannot do without. Its hardware must be repairable.
        """
        cluster = self._cluster
        endangers_quorum = machine.pool is cluster.control_plane and cluster.count_down_replicas("control-plane") > 1
        failed = machine.name in self._recorder.faulted and (machine.up_to_date or endangers_quorum)
        if defect := self._recorder.defects.get(machine.name):
            failed = cluster.scenario.patient
        is_repairable = machine.server_address and defect in (None, Defect.POWER)
        if not (is_repairable and (failed or self.typist.needs([machine.name]))):
            return False
        self._recorder.faulted.discard(machine.name)
        self._recorder.defects.pop(machine.name, None)
        extra_faults.recover(cluster, machine.name)
        extra_faults.pressure(cluster, machine.name, on=False)
        cluster.schedule_reconcile(machine.pool)
        return self._did(f"repairs {machine.name}")
