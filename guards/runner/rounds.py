"""The subcommand `round`, whose pod waits until hooks are due or the next round begins.

A *round* is the part of the Workflow that shows one machine's replacement and runs its hooks. The step that supervises
the rollout decides when hooks are due, but a pod cannot call an Argo template. So that step writes the round's stage to
the Lease. This pod then ends with output parameters, from which Argo starts the hooks.

With `parameters.chained`, the last pod of one round also waits for the next round. The WorkflowTemplates of earlier
releases have a loop instead, with one pod for each stage.

The stages are ordered by `Stage.rank`. Hooks run in two of them: PREPARE, before the removal, and FINISH, after it. For
example, chained pods follow a machine with an `afterMachine` hook like this:

1. A pod without `parameters.stage` waits for the first round, and outputs its details (`_wait_for_next_round`).
2. The next pod waits until the round reaches FINISH (`_follow_round`). It outputs the *call*, a string with the names
   and inputs of the hooks, and Argo runs them.
3. The last pod waits until the round has finished, and outputs the next round, or `NO_ROUND` if the step ends first.
"""

from collections.abc import Iterator
from itertools import chain

from guards.core.rounds import Round
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.argo.rounds import latest_round_number
from guards.kube.errors import KubeError
from guards.kube.ports import Clock, ManagementCluster
from guards.output.journal import Journal
from guards.runner.round_observer import RoundsObservation, observe_rounds, read_workflow_nodes
from guards.shared.stages import (
    MACHINE_TEMPLATE,
    NO_ROUND,
    NUMBER_INPUT,
    POOL_INPUT,
    ROUND,
    ROUND_FIELDS,
    ROUND_SEPARATOR,
    STAGES_INPUT,
    Stage,
    display_name,
)
from guards.subcommand_parameters import RoundParameters


def run_round(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: RoundParameters) -> Result:
    """Follow the round `parameters.round` from `parameters.stage` on or, without a stage, wait for the next round."""
    observations = observe_rounds(cluster, clock, journal, parameters)
    try:
        if parameters.stage:
            result = _follow_round(observations, clock, journal, parameters)
        else:
            last_number = latest_round_number(read_workflow_nodes(cluster, parameters))
            result = _wait_for_next_round(observations, last_number, journal, parameters)
    except KubeError as error:
        result = Result(error.exit, str(error))
    return journal.finish(clock.now(), result)


def _wait_for_next_round(
    observations: Iterator[RoundsObservation], last_number: int, journal: Journal, parameters: RoundParameters
) -> Result:
    """Wait until a round after the number `last_number` begins, then write its details as Argo output parameters."""
    for observation in observations:
        for round_ in observation.rounds:
            if round_.number > last_number and not _ended_before_removal(round_, observation):
                _write_round_outputs(round_, journal, parameters)
                return Result(Exit.DONE, f"{round_.machine_name} is next")
        if observation.has_step_ended:
            break

    if parameters.chained:
        journal.write_outputs({ROUND: NO_ROUND})
    if observation.final_step_phase == "Succeeded":
        return Result(Exit.DONE, "no further machine")
    return Result(Exit.REFUSED, f"the step {parameters.scope} has failed")


def _write_round_outputs(round_: Round, journal: Journal, parameters: RoundParameters) -> None:
    """Write the output parameters from which Argo starts the round."""
    round_details = {
        MACHINE_TEMPLATE: display_name(round_.machine_name),
        NUMBER_INPUT: str(round_.number),
        POOL_INPUT: round_.pool_key,
        STAGES_INPUT: " ".join(round_.optional_stages),
        **_hook_call_outputs(round_),
    }
    if parameters.chained:
        fields = [round_details.get(name, "") for name in ROUND_FIELDS]
        journal.write_outputs({ROUND: ROUND_SEPARATOR.join(fields)})
    else:  # the template of an earlier release has a loop, and this output adds an iteration to it
        journal.write_outputs({ROUND: f"{parameters.sequence} {parameters.round + 1}"})
    if not parameters.stage:  # a pod that only waited for the round also outputs each detail separately
        journal.write_outputs(round_details)


def _ended_before_removal(round_: Round, observation: RoundsObservation) -> bool:
    """Return whether the round ended in its PREPARE stage. Starting it would run hooks for a machine that stays."""
    has_ended = bool(round_.abandoned_reason) or observation.has_step_ended
    return has_ended and round_.stage.rank <= Stage.PREPARE.rank


def _follow_round(
    observations: Iterator[RoundsObservation], clock: Clock, journal: Journal, parameters: RoundParameters
) -> Result:
    """Wait until the round has left this pod's stage. Fail if it is abandoned, or if the supervising step ends."""
    for observation in observations:
        round_ = observation.find_round(parameters.round)
        if round_ is None:
            if observation.rounds:  # the Lease lists rounds, but no longer this one
                return _not_complete("the step has started again")
        elif round_.abandoned_reason:
            return _not_complete(round_.abandoned_reason)
        elif round_.is_finished and parameters.chained:
            # This observation may already show the next round.
            return _wait_after_completed_round(round_, chain([observation], observations), clock, journal, parameters)
        elif _must_pod_end(round_, parameters):
            journal.write_outputs(_hook_call_outputs(round_))
            return Result(Exit.DONE, f"{round_.machine_name}: {parameters.stage} has ended")

        if observation.has_step_ended:
            break
        if round_ is not None:
            journal.log_new_lines(clock.now(), f"{round_.machine_name}: {round_.stage}")
    return _not_complete(f"the step {parameters.scope} has ended")


def _not_complete(reason: str) -> Result:
    return Result(Exit.REFUSED, f"not complete: {reason}")


def _wait_after_completed_round(
    completed: Round,
    observations: Iterator[RoundsObservation],
    clock: Clock,
    journal: Journal,
    parameters: RoundParameters,
) -> Result:
    """Wait for the round after a completed one. The pod succeeds whether or not another round follows."""
    journal.log_new_lines(clock.now(), f"{completed.machine_name}: complete; waiting for the next machine")
    next_result = _wait_for_next_round(observations, completed.number, journal, parameters)
    return Result(Exit.DONE, f"{completed.machine_name}: complete; {next_result.sentence}")


def _must_pod_end(round_: Round, parameters: RoundParameters) -> bool:
    """Return whether the round has moved to a stage for which this pod must end.

    A chained pod ends early only so that Argo can start hooks. Any other pod ends whenever its stage has passed.
    """
    if parameters.chained and not round_.stage.runs_hooks:
        return False
    pod_stage = parameters.stage or Stage.DONE
    return round_.stage.rank > pod_stage.rank


def _hook_call_outputs(round_: Round) -> dict[str, str]:
    """Return the encoded hook arguments of each phase of the round, by the name of their output parameter."""
    return {phase.template: call for phase, call in round_.hook_calls.items()}
