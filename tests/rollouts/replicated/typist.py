"""Type a printed command, and record what it did for the model."""

import re
import shlex
from collections.abc import Collection
from dataclasses import replace

from guards.exits import Exit
from guards.simulator.records import MachineRecord
from tests.rollouts.replicated.advice import Printed, Rank, commands_in
from tests.rollouts.replicated.model.facts import Action, Notice
from tests.rollouts.replicated.model.way_out import names
from tests.rollouts.replicated.recorder import Recorder
from tests.rollouts.replicated.replace_command import Reactions, ReplaceCommand
from tests.rollouts.replicated.repository import stores
from tests.rollouts.replicated.terminal import Terminal
from tests.support.simulator import permit_edits


class Typist:
    def __init__(self, recorder: Recorder, terminal: Terminal) -> None:
        self._recorder, self._terminal = recorder, terminal
        self._cluster, self._history = recorder.cluster, recorder.history
        self.submitted_by: list[Action] = []
        """The command behind each queued run."""
        self.replacing: ReplaceCommand | None = None
        """The last `submit --replace`."""
        self.refusal = Notice(-1)
        """The output of the last `submit --replace` that has failed."""

    @property
    def is_asked(self) -> bool:
        """Whether `submit --replace` waits at its question."""
        return self.replacing is not None and not (self.replacing.has_ended or self.replacing.run_name)

    def type(self, printed: Printed, *, is_due: bool = True) -> bool:
        """Type the command, unless a check that its message demands speaks against it. Return whether it was typed."""
        if (" submit " in printed.command and self._terminal.submitted) or not self.conditions_hold(printed):
            return False
        action = Action(
            self._cluster.seconds, self._history.states[-1], printed.command, printed.message, is_due=is_due
        )
        self._replace(printed.machines, action) if printed.rank is Rank.NAME else self._run(printed, action)
        return True

    def _run(self, printed: Printed, action: Action) -> None:
        cluster, terminal, command = self._cluster, self._terminal, printed.command
        machine = cluster.machine(printed.machines[0]) if printed.machines and printed.rank >= Rank.DELETE else None
        if machine and printed.rank is Rank.DELETE:
            self._recorder.deleted_by_hand.add(machine.name)
        for each in self._of(printed) if printed.rank is Rank.REPAIR else ():
            cluster.etcd.remove(each)
        if " approve " in command:
            cluster.announce("approval")
        records, queued = self._records(), len(terminal.submitted)
        typed = re.sub(r"\bREASON\b", "stuck", command)
        output = terminal.run(typed)
        if output.exit and "rerun with --yes" in output.text:  # the question that a terminal would ask
            output = terminal.run(f"{typed} --yes")
        self._recorder.note(f"OPERATOR reads: {printed.message}\n$ {typed}\n{output.text}".strip())
        if output.exit:
            action = replace(action, error=output.text, is_due=True)  # no state makes such a command wrong
        else:
            action = replace(
                action, overrides=self._overridden(command, machine), **_discarded(records, self._records())
            )
            if machine:
                key = machine.owner if printed.rank is Rank.OVERRIDE and machine.pool.name != "cp" else machine
                self._recorder.ordered[key.name] = action
        self._history.actions.append(action)
        self.submitted_by += [action] * (len(terminal.submitted) - queued)
        for following in commands_in(output.text):
            needed = following.rank is Rank.ROUTINE or (machine and not self._is_surely_next(machine))
            if following.rank <= Rank.CAUSE and needed and not output.exit:
                self.type(following)

    def _replace(self, named: tuple[str, ...], action: Action) -> None:
        """Start `submit --replace`. The operator reads the run's log instead of passing `--watch`."""
        cluster, recorder = self._cluster, self._recorder

        def prepare() -> None:
            """Add the annotation that the command asks for, and retire the host if it is lost."""
            recorder.note(command.text)
            is_lost = not all(action.before.machines[name].has_host for name in named if name in action.before.machines)
            for printed in commands_in(command.text):
                is_needed = " annotate " in printed.command and "Instead, " not in command.text
                if is_needed or (is_lost and " patch " in printed.command):
                    self.type(printed)

        def submit(parameters: dict[str, str]) -> None:
            self._history.actions.append(action)
            self._terminal.submitted.append(parameters)
            self.submitted_by.append(action)

        def end() -> None:
            recorder.note(f"`{action.command}` exits with {command.exit}:\n{command.text}")
            if command.exit:
                self.refusal = Notice(cluster.seconds, text=command.text.rpartition("error: ")[2])
            if command.exit and not command.run_name:  # otherwise the model judges the run
                is_due = command.exit != Exit.REFUSED or (action.is_due and recorder.changed_at <= action.at)
                self._history.actions.append(replace(action, error=command.text, is_due=is_due))

        recorder.note(f"OPERATOR reads: {action.message}\n$ {action.command}")
        words = [word for word in shlex.split(action.command)[1:] if word not in ("--watch", "--wait")]
        reactions = Reactions(prepare, submit, lambda name: recorder.record_go_ahead(name, action), end)
        command = self.replacing = ReplaceCommand(cluster, words, reactions)
        command.resume()

    def conditions_hold(self, printed: Printed) -> bool:
        """Return whether what the message demands of the data, the checks, etcd and the host is true."""
        cluster = self._cluster
        if printed.rank is Rank.REPAIR:
            evicts = "remove that member" in printed.remedy and cluster.etcd.has_quorum
            return not any(
                each.is_talos_running or (cluster.etcd.member_of(each) and not evicts) for each in self._of(printed)
            )
        if "have done their work" in printed.remedy and not all(map(stores, cluster.machines())):
            return False
        if "the checks pass" in printed.remedy and not self._history.states[-1].check_passes:
            return False
        if (printed.gives_the_word or printed.warns_of_data) and self.needs(printed.machines):
            return False
        return all(self._etcd_allows(each, printed) for each in filter(None, map(cluster.machine, printed.machines)))

    def _of(self, printed: Printed) -> list[MachineRecord]:
        """Return the machines whose infrastructure object the command changes."""
        return [each for each in self._cluster.machines() if names(printed.command, each.infrastructure.name)]

    def needs(self, machines: Collection[str]) -> bool:
        """Return whether these machines have data of which no running machine has a copy."""
        state = self._history.states[-1]
        down = {name for name, each in state.machines.items() if each.down_since is not None}
        at_risk = (state.volumes[number] for number in state.last_copies(down.union(machines)))
        hosts = {copy.host for volume in at_risk for copy in volume if copy.complete}
        return any(state.machines[name].has_host for name in hosts.intersection(machines))

    def _is_surely_next(self, machine: MachineRecord) -> bool:
        """Return whether the operator sees that the controller needs no `delete-machine` annotation."""
        return self._cluster.scenario.patient and self._history.states[-1].machines[machine.name].first_in_line

    def _etcd_allows(self, machine: MachineRecord, printed: Printed) -> bool:
        """Check etcd before a control-plane machine goes, if the message says how."""
        if machine.pool is not self._cluster.control_plane or not re.search("talosctl|etcdctl", printed.message):
            return True
        etcd = self._cluster.etcd
        others = [member for member in etcd.members if member.machine is not machine]
        return all(member.is_up for member in others) and 2 * len(others) > len(etcd.members)

    def _overridden(self, command: str, machine: MachineRecord | None) -> tuple[str, ...]:
        machines = self._history.states[-1].machines
        if pool := re.search(r"gate open .*--pool (\S+)", command):
            return tuple(name for name, each in machines.items() if each.pool == pool[1] and each.outdated)
        return (machine.name,) if machine and machine.name in machines else ()

    def _records(self) -> dict[str, dict]:
        return permit_edits.status(self._cluster).get("replacements") or {}


def _discarded(before: dict[str, dict], after: dict[str, dict]) -> dict[str, tuple]:
    """Return the fields of an Action that say which hooks and records it removed from the RolloutPermit."""

    def pending(records: dict[str, dict]) -> set[str]:
        return {each["machine"] for record in records.values() for each in record.get("pending") or ()}

    closed = tuple((name, record.get("successor", "")) for name, record in before.items() if name not in after)
    return {"dropped_hooks": tuple(sorted(pending(before) - pending(after))), "closed": closed}
