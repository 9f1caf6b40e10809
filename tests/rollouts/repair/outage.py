"""The safety model's cluster without its operator and random faults. The model judges every run."""

from contextlib import redirect_stdout
from dataclasses import replace
from io import StringIO

from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.rollouts.replicated.advice import Printed, commands_in
from tests.rollouts.replicated.cluster import Workflow
from tests.rollouts.replicated.disturbances import CLUSTER
from tests.rollouts.replicated.driver import World
from tests.rollouts.replicated.model import violations
from tests.rollouts.replicated.model.facts import Interval, Offered, Settings
from tests.rollouts.replicated.offers import record_explain
from tests.rollouts.replicated.scenario import Scenario
from tests.rollouts.replicated.trace import describe, timeline

REPAIR_AFTER = 600
CLOSED_WINDOW = "sat 22:00 6h"
NEED_AN_OPERATOR = {"unfinished", "silent", "needless-failure"}
"""The findings that only say that nobody has followed the output."""
PLAIN = Scenario(
    seed=1, settings=Settings(), control_planes=3, workers={}, provider="talos", in_place=False, exempt="",
    strict=False, changed=(), upgrade=False, bad=None, storage_pools=(), copies=0, rebuild=100, replenish_after=600,
    approval="", slow_hardware=False, fast_controllers=True, request_time=(0.01, 0.05), deletion_order="",
    back_off=False, reaction=30, reverts=True, patient=True, disturbances=(),
)  # fmt: skip


class Outage(World):
    """A cluster with the control plane `cp` and the given pools. With `copies`, it has volumes and a check."""

    def __init__(self, workers: dict[str, int], **options) -> None:
        """Each option is a field of `Scenario` or of `Settings`."""
        own = {name: options.pop(name) for name in [*options] if hasattr(PLAIN, name)}
        checked = {"stable_for": 20, "source_lag": 5} if own.get("copies") else {}
        settings = Settings(**{"repair_after": REPAIR_AFTER, "poll_interval": 60} | checked | options)
        super().__init__(replace(PLAIN, workers=workers, settings=settings, **{"storage_pools": (*workers,)} | own))
        self.git, self.history.attended = self._repository, False
        for name in workers:
            self.cluster.change_pool_spec(name, deletion_order=self.scenario.deletion_order)
        self.nudges = True
        """Whether each grant ends the back-off of the MachineDeployment controller."""
        self.cluster.listeners.append(self._skip_the_back_off)

    def _skip_the_back_off(self, event: str) -> None:
        for name in self.scenario.workers if event == "grant" and self.nudges else ():
            self.cluster.after(1, self.cluster.trigger_reconcile, name)

    def install(self, **parameters: str) -> None:
        """Add run parameters to the WorkflowTemplate."""
        installed = self.cluster.installed() | parameters
        self.cluster.installed = lambda: installed

    # Faults

    def fail(self, *names: str, fault=faults.not_ready, seconds: float = REPAIR_AFTER + 60) -> None:
        """Let the machines fail, and `seconds` pass."""
        for name in names:
            self.recorder.faulted.add(name)
            fault(self.cluster, name)
        self.recorder.observe()
        self.cluster.advance(seconds)

    def lose_hosts(self, *names: str, seconds: float = REPAIR_AFTER + 60) -> None:
        for name in names:
            self.cluster.machine(name).server_address = ""
        self.fail(*names, fault=faults.cut_power, seconds=seconds)

    def mute(self, node: str, until: float) -> None:
        """Stop the heartbeats of a Node that stays Ready."""
        self.cluster.mute.add(node)
        self.cluster.at(until, self.cluster.mute.clear)
        self.history.muted.append(Interval(self.cluster.seconds, until))

    def mark(self, *names: str) -> None:
        for name in names:
            faults.annotate_machine(self.cluster, name, DELETE_MACHINE, "true")

    def add_unbootable(self, pool: str, replicas: int, flaw: str = "no-node") -> None:
        """Fill an empty pool from a spec with this flaw, and commit the correction an hour later."""
        self.git.commit(pool, bad=(pool, flaw))
        self.cluster.scale(pool, replicas)
        self.cluster.advance(3600)
        self.git.commit(pool)

    def on(self, event: str, action, *arguments, delay: float = 0, **keywords) -> None:
        """Call `action` after the next event of this name, such as `grant` or `removal`."""
        due = [action]

        def listen(name: str) -> None:
            if name == event and due:
                self.cluster.after(delay, due.pop(), *arguments, **keywords)

        self.cluster.listeners.append(listen)

    # Runs

    def type(self, command: str, seconds: float = 3600) -> Workflow:
        """Submit a run through the CLI and execute it. It is stopped if it has not ended after `seconds`.

        `-p repairMachines=NAME` adds a name to that run parameter, as the Argo UI can. It has no flag.
        """
        command, *names = command.split(" -p repairMachines=")
        cluster, number = self.cluster, len(self.history.runs) + 1
        cluster.advance(10)
        submitted = self.terminal.run(command)
        assert submitted.exit == 0, submitted.text
        cluster.after(
            seconds, lambda: len(cluster.runs) == number and cluster.active_run and cluster.runs[-1].stop_soon(1)
        )
        with redirect_stdout(StringIO()):
            word = {"repairMachines": ",".join(name.strip() for name in names)} if names else {}
            self._supervise(self.terminal.submitted.pop() | word, None)
        self._judge()
        return cluster.runs[-1]

    def run(self, *flags: str, seconds: float = 3600) -> Workflow:
        return self.type(" ".join(("capi-rollout submit", CLUSTER, *flags)), seconds)

    def repair(self, *named: str, seconds: float = 3600) -> Workflow:
        return self.run("--repair", *(f"-p repairMachines={name}" for name in named), seconds=seconds)

    def _judge(self) -> None:
        self.recorder.finish()
        print(timeline(self))
        found = [describe(each) for each in violations(self.history) if each.kind not in NEED_AN_OPERATOR]
        assert not found, "\n".join(found)

    # Observations

    @property
    def removed(self) -> list[str]:
        return [name for each in self.history.departures for name in each.machines]

    @property
    def permitted(self) -> list[str]:
        return [name for each in self.history.grants for name in each.machines]

    def removed_at(self, name: str) -> float:
        return next(each.at for each in self.history.departures if name in each.machines)

    def remedies(self) -> tuple[Offered, ...]:
        """Return the remedies of `explain`, after the model has judged their order and their losses."""
        offered = record_explain(self.recorder, self.terminal)
        self._judge()
        return offered

    def explained(self) -> list[Printed]:
        """Return the commands of `explain` that change something, in their order."""
        return [printed for each in self.remedies() for printed in commands_in(each.text)]

    def take(self, printed: Printed, seconds: float = 3600) -> Workflow:
        """Take all steps of the remedy to which this command belongs. The last one must submit a run."""
        assert self.operator.carry_out(printed.remedy, printed.message)
        if "for a minute" in printed.remedy:
            self.cluster.advance(70)
        return self.type(commands_in(printed.remedy)[-1].command, seconds)


def printed_by(run: Workflow) -> list[Printed]:
    """Return the commands in a run's status message, followed by those in its log."""
    return [each for text in (run.sentence, *run.log.splitlines()) for each in commands_in(text)]


def is_repair(printed: Printed) -> bool:
    return printed.command.startswith("capi-rollout submit") and "--repair" in printed.command.split()
