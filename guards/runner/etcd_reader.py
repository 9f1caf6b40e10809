"""Ask etcd's members through the Talos API, while `--replace` or a MachineHealthCheck wants one of them gone."""

from dataclasses import dataclass, replace
from datetime import timedelta

from guards.core.evidence import TalosAnswers, TalosTarget
from guards.core.gate.machines.etcd_evidence import has_talos_control_plane
from guards.core.model import Snapshot
from guards.core.poll import is_ready
from guards.core.remediation.credential import unusable_credential_reason
from guards.kube.ports import Clock
from guards.parameters import Parameters, Scope
from guards.shared.runs import RunKind
from guards.talos.ports import BadCredential, NoCredential, TalosReader

_QUERY_INTERVAL = timedelta(seconds=10)  # at least, however often the cluster changes, except before a permit


@dataclass
class EtcdReader:
    """Adds the members' answers to each snapshot. Not thread-safe.

    A query can take seconds, and a permit needs a recent snapshot. So `ask` comes before the cluster is read, and
    goes to the machines of the previous snapshot. Only the first query follows its snapshot.
    """

    talos: TalosReader
    clock: Clock
    parameters: Parameters
    _targets: tuple[TalosTarget, ...] = ()
    _answers: TalosAnswers | None = None

    def ask(self, *, fresh: bool) -> None:
        now = self.clock.now()
        if not self._targets or self._find_access_problem():
            self._answers = TalosAnswers(now, {}, {})
        elif fresh or not (self._answers and self._answers.etcd) or now - self._answers.begun_at >= _QUERY_INTERVAL:
            self._answers = self.talos.ask(self._targets)

    def with_answers(self, snapshot: Snapshot) -> Snapshot:
        if not has_talos_control_plane(snapshot) or not self._is_involved(snapshot):
            self._targets = ()
            return snapshot

        is_first = not self._targets
        # A machine that is down would only make each query wait for its time limit.
        self._targets = tuple(
            TalosTarget(machine.uid, machine.name, machine.node_name, machine.addresses, is_control_plane=True)
            for machine in snapshot.machines_in_scope(Scope.CONTROL_PLANE)
            if is_ready(machine) and not machine.deleting_since
        )
        if is_first:
            self.ask(fresh=True)
        return replace(snapshot, etcd_answers=self._answers, talos_access_problem=self._find_access_problem())

    def _is_involved(self, snapshot: Snapshot) -> bool:
        """Return whether the machine to go is part of the control plane. A named one counts until the run ends."""
        members = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
        if self.parameters.kind is not RunKind.REPLACE:
            return any(machine.is_remediation_due and not machine.deleting_since for machine in members)

        names = {machine.name for machine in members}
        for record in snapshot.gate.records.replacements if snapshot.gate else ():
            if record.scope is Scope.CONTROL_PLANE:
                names |= {record.name, record.removed_machine_name}
        return self.parameters.replace_machine in names or bool(self._targets)

    def _find_access_problem(self) -> str:
        try:
            return unusable_credential_reason(self.talos.credential(), self.clock.now(), self.parameters) or ""
        except (NoCredential, BadCredential) as error:
            return str(error)
