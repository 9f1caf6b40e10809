"""Advice as data: what an operator can do about a finding, and what that can lose.

A finding states why a run waits or has failed. Each of its remedies is one way out: an instruction, usually with a
command, and any steps that must come first. Operators tend to try the first remedy, so `sort_by_risk` lists the safest
first.

There is one exception. Suppose that a bad change has broken a machine, and the operator has reverted it in git. The
cluster still needs a run that rolls the old spec out again. That run *finishes the revert*. It is what the operator is
looking for, so it is listed first even if it is riskier.

A remedy holds the run that it asks for as an `AdvisedRun`, and what that run does as further fields. Rules read those.
`Remedy.steps` and `command` put them into words, for printing only.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum

from guards.shared.messages.advised_runs import AdvisedRun


class Risk(StrEnum):
    """What a remedy can lose, in ascending order. The values are stored and appear in JSON."""

    NOTHING = "nothing"
    SAFEGUARDS = "safeguards"
    """The remedy skips a hook, a soak time or a check, but destroys nothing by itself."""
    DATA = "data"
    """The remedy can destroy the last copy of some data, or its risk is unknown."""
    QUORUM = "quorum"
    """The remedy can cost etcd its quorum."""

    @classmethod
    def _missing_(cls, _value: object) -> Risk:
        return cls.DATA  # a value from a newer release is unknown here, so assume that data is at risk


class Purpose(StrEnum):
    """The kind of action that a remedy is. The values are stored."""

    FIX = "fix"
    INSPECT = "inspect"
    """Shows information, such as a log, and changes nothing."""
    EXPLAIN = "explain"
    """Suggests running `capi-rollout explain`. The output of that command omits such remedies."""
    CONNECT = "connect"
    """Gives a run its access to the workload cluster."""
    BRAKE = "brake"
    """Stops further removals, which is safe even while etcd has no quorum."""
    RUN = "run"
    """Starts a run as its last step."""
    CONTINUE = "continue"
    """Starts the run that continues a stopped rollout, and says so. It needs no warning that it ends the stop."""
    FINISH = "finish"
    """Starts the run that finishes a revert in git. Such a remedy is listed first, whatever its risk."""
    RERUN = "rerun"
    """Starts a run after another remedy has fixed the cause. It is shown as a follow-up, not as an alternative."""

    @classmethod
    def _missing_(cls, _value: object) -> Purpose:
        return cls.FIX  # for a value that a newer release has stored


class Start(StrEnum):
    """Whether the run that a remedy advises starts without its command. The values are stored."""

    UNKNOWN = "unknown"
    MANUAL = "manual"
    BY_COMMIT = "by-commit"
    """It does if the operator's fix changes the control plane."""
    AUTOMATIC = "automatic"

    @classmethod
    def _missing_(cls, _value: object) -> Start:
        return cls.UNKNOWN  # for a value that a newer release has stored


_START_NOTES = {
    Start.MANUAL: " (none starts by itself)",
    Start.BY_COMMIT: " (none starts by itself, unless the control plane changes)",
}
_WAIT_FOR_THE_RUN = "wait up to 20 minutes for the run that starts by itself"
"""The backstop lets a commit rest for ten minutes, and makes a pass every ten minutes."""


CONTINUE_ROLLOUT_TEXT = "continue the rollout"

Action = AdvisedRun | str
"""A run to submit, or any other shell command. It is "" for what is done by hand or in git."""


@dataclass(frozen=True, slots=True)
class Step:
    """An instruction, and the action that carries it out."""

    text: str
    action: Action = ""
    stops_the_run: bool = False
    """Whether it stops the active run, after which no commit starts another."""

    @property
    def command(self) -> str:
        return str(self.action)


@dataclass(frozen=True, slots=True)
class Remedy:
    """One thing that an operator can do about a finding. The remedies of a finding are alternatives.

    A remedy may be printed far from its finding, so `text` must name the object that it concerns.
    """

    text: str
    action: Action = ""
    loss: Risk = Risk.DATA
    """What the remedy can lose. The default is that of an unknown risk."""
    first: tuple[Step, ...] = ()
    """The steps that must come before this one, in order."""
    purpose: Purpose = Purpose.FIX
    start: Start | None = field(default=None, compare=False)
    """None unless the remedy ends with an ordinary run. `remedies_with_start` sets the other values."""
    released_pools_text: str = ""
    """The stopped pools that its run would roll out, listed for the operator. `with_stop_warnings` sets it."""

    @property
    def run(self) -> AdvisedRun | None:
        """The run that the last step submits, if any."""
        return self.action if isinstance(self.action, AdvisedRun) else None

    @property
    def command(self) -> str:
        return str(self.action)

    @property
    def last_step(self) -> Step:
        """The remedy's own step as an operator reads it, with the notes on what its run ends and how it starts."""
        if self.start is Start.AUTOMATIC:
            return Step(_WAIT_FOR_THE_RUN)
        text = self.text
        if self.released_pools_text:
            text += f", which ends the stop and rolls out {self.released_pools_text}"
        return Step(text + _START_NOTES.get(self.start or Start.UNKNOWN, ""), self.action)

    @property
    def steps(self) -> tuple[Step, ...]:
        return (*self.first, self.last_step)

    @property
    def actions(self) -> tuple[Action, ...]:
        return tuple(step.action for step in self.steps if step.action)

    @property
    def commands(self) -> tuple[str, ...]:
        return tuple(map(str, self.actions))

    @property
    def is_last_resort(self) -> bool:
        return self.loss in (Risk.DATA, Risk.QUORUM)

    @property
    def finishes_a_revert(self) -> bool:
        return self.purpose is Purpose.FINISH

    @property
    def ends_with_a_run(self) -> bool:
        return self.purpose in (Purpose.RUN, Purpose.CONTINUE, Purpose.FINISH)

    @property
    def only_starts_a_run(self) -> bool:
        if self.first:
            return False
        return self.ends_with_a_run or self.purpose is Purpose.RERUN


def safe_remedy(text: str, command: str = "", *first: Step) -> Remedy:
    """Return a remedy that loses nothing."""
    return Remedy(text, command, loss=Risk.NOTHING, first=first)


def command_remedy(command: str) -> Remedy:
    """Return the remedy of an error whose cause already says what the command is for."""
    return Remedy("", command, loss=Risk.NOTHING)


def strategy_remedy(edit: str) -> Remedy:
    """Return the advice to edit a strategy. A rollout that was waiting for a spare host starts with that edit."""
    return safe_remedy(f"{edit} in git, but if a rollout is pending, install the gate first, or a machine goes at once")


def inspection_remedy(text: str, command: str) -> Remedy:
    """Return a remedy whose command only reads, such as one that shows a log."""
    return Remedy(text, command, loss=Risk.NOTHING, purpose=Purpose.INSPECT)


def new_run_remedy(run: AdvisedRun | None, *first: Step, text: str = "", loss: Risk = Risk.NOTHING) -> Remedy:
    """Return a remedy that starts a run after the steps `first`. `text` is for a run that only a person starts."""
    start = None if text else Start.UNKNOWN
    remedy = Remedy(text or "start a run", run or "", loss=loss, first=first, purpose=Purpose.RUN, start=start)
    return _with_true_loss(remedy)


def _with_true_loss(remedy: Remedy) -> Remedy:
    """Keep a run that repeats `--data-exists-elsewhere` from passing as harmless."""
    if not (remedy.run and remedy.run.data_exists_elsewhere) or remedy.is_last_resort:
        return remedy
    text = f"if the data of {remedy.run.replaced_machine} still exists elsewhere, {remedy.text}"
    return replace(remedy, text=text, loss=Risk.DATA)


def continue_remedy(run: AdvisedRun, also: str = "") -> Remedy:
    """Return the remedy that continues a stopped rollout. `also` is what else the run does, such as "end the stop"."""
    text = f"{also} and {CONTINUE_ROLLOUT_TEXT}" if also else CONTINUE_ROLLOUT_TEXT
    return Remedy(text, run, loss=Risk.NOTHING, purpose=Purpose.CONTINUE)


def suggest_rerun(run: AdvisedRun | None, text: str = "start a run") -> Remedy:
    """Return the remedy that starts a run after the operator has applied one of the other remedies."""
    return _with_true_loss(Remedy(text, run or "", loss=Risk.NOTHING, purpose=Purpose.RERUN, start=Start.UNKNOWN))


def multi_command_remedy(text: str, commands: Iterable[Action], purpose: Purpose = Purpose.FIX) -> Remedy:
    """Return a risk-free remedy that consists of running all `commands` in order. There must be at least one."""
    *earlier_commands, last_command = commands
    earlier_steps = tuple(Step(text, command) for command in earlier_commands)
    return Remedy(text, last_command, loss=Risk.NOTHING, first=earlier_steps, purpose=purpose)


def pause_remedy(commands: Iterable[str]) -> Remedy:
    """Return the remedy that consists of the commands that pause the rollout. There must be at least one."""
    return multi_command_remedy("pause Cluster API, which keeps replacing machines", commands, Purpose.BRAKE)


def in_workload_cluster(remedy: Remedy) -> Remedy:
    """Prefix the first instruction with "in the workload cluster". Other remedies are for the management cluster."""
    if remedy.first:
        first_step, *later_steps = remedy.first
        first_step = replace(first_step, text=f"in the workload cluster, {first_step.text}")
        return replace(remedy, first=(first_step, *later_steps))
    return replace(remedy, text=f"in the workload cluster, {remedy.text}")


def drop_revert_priority(remedy: Remedy) -> Remedy:
    """Return the remedy without the mark of finishing a revert, so that `sort_by_risk` does not move it to the top."""
    return replace(remedy, purpose=Purpose.RUN) if remedy.finishes_a_revert else remedy


def sort_by_risk(remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies without duplicates, the least destructive first.

    Remedies of equal risk keep their order, except that a rerun comes after the fixes. A remedy that finishes a
    revert moves to the top, unless any remedy in the list stops further removals, which is more urgent.
    """
    ordered = sorted(_without_duplicates(remedies), key=_risk_sort_key)
    if any(remedy.purpose is Purpose.BRAKE for remedy in ordered):
        return tuple(ordered)

    revert_remedies = [remedy for remedy in ordered if remedy.finishes_a_revert]
    other_remedies = [remedy for remedy in ordered if not remedy.finishes_a_revert]
    return tuple(revert_remedies + other_remedies)


def _without_duplicates(remedies: Iterable[Remedy]) -> Iterable[Remedy]:
    distinct: dict[object, Remedy] = {}
    for remedy in remedies:
        # Several rules may offer to delete the same control-plane machine, each in its own words.
        if remedy.loss is Risk.QUORUM and remedy.actions:
            distinct.setdefault((remedy.purpose, remedy.actions), remedy)
        else:
            distinct.setdefault(remedy, remedy)
    return distinct.values()


def _risk_sort_key(remedy: Remedy) -> tuple[int, bool]:
    risk_level = list(Risk).index(remedy.loss)
    is_rerun = remedy.purpose is Purpose.RERUN
    return risk_level, is_rerun


def remedy_to_json(remedy: Remedy) -> dict[str, object]:
    """Return the form in which `-o json` and webhooks show a remedy."""
    first = [{"text": step.text, "command": step.command} for step in remedy.first]
    last = remedy.last_step
    return {"text": last.text, "command": last.command, "loss": remedy.loss.value, "first": first}
