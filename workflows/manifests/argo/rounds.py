"""The Argo templates of the rounds. A round shows one machine's replacement in the Argo UI, and runs its hooks.

The supervising step announces each round in the Lease, and a pod of these templates passes it on to Argo. The number of
rounds is not known in advance, so they run in batches that call themselves:

    rounds                 one batch
      next                 waits for the first round, unless the caller has passed it
      round-a ... round-e  splits `round` into its fields, and calls the template of one machine:
        before hooks       the `beforeRollout` and `beforeMachine` hooks, if any are due
        replace            waits until `afterMachine` hooks are due or the following round begins
        after hooks        the `afterMachine` hooks, if any are due
        available          after those hooks, waits for the following round
      more, rest           two further batches

A round's last pod passes the following round on in the parameter `round`. The value is the round's fields joined into
one string, or `none` if no round follows. It is empty if the following round is unknown, as after a failure.

All templates pass on two more inputs: `scope`, and `id`, which identifies the sequence that a round belongs to.
"""

from itertools import pairwise
from string import ascii_lowercase

from hera.workflows.parameter import Parameter

from guards.shared.argo.hooks import CALL_PARAMETER, Phase
from guards.shared.argo.stages import (
    MACHINE_TEMPLATE,
    NEXT_ROUND_TEMPLATE,
    NO_ROUND,
    NUMBER_INPUT,
    ROUND,
    ROUND_FIELDS,
    ROUND_SEPARATOR,
    ROUNDS_TEMPLATE,
    STAGE_TEMPLATE,
    Stage,
)
from workflows.manifests.argo.expressions import (
    CONTINUE_ON_FAILURE,
    constant_inputs,
    expression_outputs,
    expression_tag,
    forward_inputs,
    input_tag,
    required_inputs,
    step_output,
)
from workflows.manifests.argo.isolated import Script, Step, Steps
from workflows.manifests.argo.steps import (
    CLUSTER_INPUTS,
    FIXED_STEP_INPUTS,
    INITIAL_PROGRESS,
    STEP_RETRY_STRATEGY,
    build_guards_script,
    file_output,
)
from workflows.site import Site

ROUNDS_PER_BATCH = 5
"""The number of rounds in a batch. Each one that is not needed costs a skipped node."""
MAX_BATCH_DEPTH = 12
"""How deeply batches nest.

Argo allows 100 nested calls, of which a run's suspensions may take half. A batch calls itself twice, so these levels
hold 4,095 batches, more than fit into a Workflow.
"""
_ROUND_STEPS = [f"{ROUND}-{letter}" for letter in ascii_lowercase[:ROUNDS_PER_BATCH]]
_MORE_STEP = "more"
_REST_STEP = "rest"

_HAS_BEGUN = f"steps['{_ROUND_STEPS[0]}'].status != 'Skipped'"
"""False if `next` found no round, or failed. No further batch may follow then, or the loop would spin."""
_HAS_NOT_ENDED = f"all({_ROUND_STEPS}, steps[#].outputs?.parameters?.{ROUND} != '{NO_ROUND}')"
"""True unless a round of this batch has reported that none follows. In Argo's `all`, `#` is the current list item."""
_BATCH_STEPS = [_MORE_STEP, _REST_STEP]
_OUTPUT_AFTER_FAILURE = f"ran in {_BATCH_STEPS} ? '{NO_ROUND}' : ''"
_LAST_OUTPUT = (
    f"let ran = findLast({_ROUND_STEPS + _BATCH_STEPS}, steps[#].status != 'Skipped');\n"
    f"ran == nil ? '{NO_ROUND}' : "
    f"(steps[ran].outputs?.parameters?.{ROUND} ?? ({_OUTPUT_AFTER_FAILURE}))"
)
"""The Argo expression for the round that follows a batch, which is the output of the last step that ran.

If that step is a failed round, the result is empty (unknown). If it is a failed batch, the result is `none`, which
ends the loop.
"""

_BEFORE_PHASES = (Phase.BEFORE_ROLLOUT, Phase.BEFORE_MACHINE)
_ROUND_INPUT = f"inputs.parameters.{ROUND}"


def build_rounds_template(site: Site) -> Steps:
    """Return the Argo template of a batch of rounds.

    It runs in parallel with the step that supervises the rollout, and stops when that step ends. That step decides what
    a failure means, so a batch never fails. After a failed round, the next batch starts with a `next` pod.
    """
    output_fields = [name for name in ROUND_FIELDS if name not in _hook_fields(*_BEFORE_PHASES)]
    next_pod = _build_polling_pod(site, NEXT_ROUND_TEMPLATE, output_fields)
    single_round = _build_round_template(site)
    optional_inputs = [
        Parameter(name=ROUND, default=""),
        Parameter(name="levels", default=str(MAX_BATCH_DEPTH)),  # counts down in each nested batch
    ]

    with Steps(name=ROUNDS_TEMPLATE, inputs=[*required_inputs("id", "scope"), *optional_inputs]) as batch:
        Step(
            name=NEXT_ROUND_TEMPLATE,
            template=next_pod,
            arguments=_pod_arguments(round_number="0"),
            when=expression_tag(f"{_ROUND_INPUT} == ''"),
            continue_on=CONTINUE_ON_FAILURE,
        )

        # The first step gets its round from the caller or from `next`, and each later step from the step before it.
        first_round = f"{_ROUND_INPUT} != '' ? {_ROUND_INPUT} : ({step_output(NEXT_ROUND_TEMPLATE, ROUND)})"
        _add_round(_ROUND_STEPS[0], single_round, first_round)
        for previous, name in pairwise(_ROUND_STEPS):
            _add_round(name, single_round, step_output(previous, ROUND))

        needs_more = f"{_HAS_BEGUN} && {_HAS_NOT_ENDED} && inputs.parameters.levels != '1'"
        _add_nested_batch(_MORE_STEP, step_output(_ROUND_STEPS[-1], ROUND), when=needs_more)

        round_after_more = step_output(_MORE_STEP, ROUND, default=NO_ROUND)
        needs_rest = f"steps['{_MORE_STEP}'].status != 'Skipped' && ({round_after_more}) != '{NO_ROUND}'"
        _add_nested_batch(_REST_STEP, round_after_more, when=needs_rest)
    batch.outputs = expression_outputs(round=_LAST_OUTPUT)
    return batch


def _add_round(name: str, template: Steps, round_expression: str) -> None:
    """Add a step that runs the round that `round_expression` gives, if it gives one."""
    Step(
        name=name,
        template=template,
        arguments={
            ROUND: expression_tag(round_expression),
            "position": _round_field_tag(round_expression, NUMBER_INPUT),
            **forward_inputs("id", "scope"),
        },
        when=expression_tag(f"({round_expression}) not in ['', '{NO_ROUND}']"),
        continue_on=CONTINUE_ON_FAILURE,
    )


def _add_nested_batch(name: str, next_round: str, when: str) -> None:
    """Add a step that runs a further batch, from the round `next_round` on."""
    arguments = {ROUND: expression_tag(next_round), "levels": expression_tag("asInt(inputs.parameters.levels) - 1")}
    Step(
        name=name,
        template=ROUNDS_TEMPLATE,
        arguments=arguments | forward_inputs("id", "scope"),
        when=expression_tag(when),
        continue_on=CONTINUE_ON_FAILURE,
    )


def _build_round_template(site: Site) -> Steps:
    """Return the template that splits a round into its fields, and passes them to the machine's template."""
    phases_without_hooks = [phase for phase in _BEFORE_PHASES if not site.hooks_in(phase)]
    unused_fields = _hook_fields(*phases_without_hooks)
    fields = [name for name in ROUND_FIELDS if name not in unused_fields]
    machine = _build_machine_template(site, fields)
    with Steps(
        name=ROUND,
        inputs=required_inputs("position", ROUND, "id", "scope"),
        outputs=expression_outputs(round=step_output(MACHINE_TEMPLATE, ROUND)),
        title="round-{{inputs.parameters.position}}",
    ) as single_round:
        arguments = {name: _round_field_tag(_ROUND_INPUT, name) for name in fields}
        arguments |= forward_inputs("id", "scope")
        Step(name=MACHINE_TEMPLATE, template=machine, arguments=arguments)
    return single_round


def _build_machine_template(site: Site, fields: list[str]) -> Steps:
    """Return the template of one machine's hooks and pods. Only `afterMachine` hooks make a second pod necessary."""
    has_after_hooks = bool(site.hooks_in(Phase.AFTER_MACHINE))
    output_fields = _hook_fields(Phase.AFTER_MACHINE) if has_after_hooks else []
    pod = _build_polling_pod(site, STAGE_TEMPLATE, output_fields, title="{{inputs.parameters.stage}}")

    next_round = step_output(Stage.REPLACE, ROUND)
    if has_after_hooks:
        # Argo evaluates an expression once before any step has run. With `?.status`, that early evaluation would
        # succeed, although the step's status is still unknown.
        has_run = f"steps['{Stage.AVAILABLE}'].status != 'Skipped'"
        next_round = f"{has_run} ? ({step_output(Stage.AVAILABLE, ROUND)}) : ({next_round})"
    with Steps(
        name=MACHINE_TEMPLATE,
        inputs=required_inputs(*fields, "id", "scope"),
        outputs=expression_outputs(round=next_round),
        title="{{inputs.parameters.machine}}",
    ) as machine:
        for phase in filter(site.hooks_in, _BEFORE_PHASES):
            _add_hooks(phase, f"inputs.parameters['{phase.template}']")
        _add_stage(pod, Stage.REPLACE)
        if has_after_hooks:
            after_call = step_output(Stage.REPLACE, Phase.AFTER_MACHINE.template)
            _add_hooks(Phase.AFTER_MACHINE, after_call)
            _add_stage(pod, Stage.AVAILABLE, when=_hooks_are_due(after_call))
    return machine


def _add_stage(pod: Script, stage: Stage, when: str | None = None) -> None:
    arguments = {"stage": str(stage), **_pod_arguments(input_tag(NUMBER_INPUT))}
    Step(name=str(stage), template=pod, arguments=arguments, when=when)


def _add_hooks(phase: Phase, call: str) -> None:
    """Add the step that runs a phase's hooks. `call` is the Argo expression for their input."""
    Step(
        name=phase.template,
        template=phase.template,
        arguments={CALL_PARAMETER: expression_tag(call)},
        when=_hooks_are_due(call),
    )


def _hooks_are_due(call: str) -> str:
    return expression_tag(f"({call}) != ''")


def _build_polling_pod(site: Site, name: str, results: list[str], title: str = "") -> Script:
    """Return the template of a pod that polls the Lease, and outputs `results` and the following round."""
    fixed_values = CLUSTER_INPUTS | FIXED_STEP_INPUTS

    caller_inputs = required_inputs("round", "sequence", "scope")
    if name == STAGE_TEMPLATE:
        caller_inputs += required_inputs("stage")

    pod_outputs = [file_output(result, default="") for result in (*results, ROUND)]
    return build_guards_script(
        site,
        ROUND,
        [*caller_inputs, *constant_inputs(fixed_values)],
        name=name,
        title=title,
        outputs=pod_outputs,
        retry_strategy=STEP_RETRY_STRATEGY,
        **INITIAL_PROGRESS,
    )


def _pod_arguments(round_number: str) -> dict[str, str]:
    return {"round": round_number, "sequence": "{{inputs.parameters.id}}", **forward_inputs("scope")}


def _round_field_tag(round_expression: str, name: str) -> str:
    """Return an Argo tag that extracts one field from the round that the expression `round_expression` gives."""
    return expression_tag(f"sprig.splitList('{ROUND_SEPARATOR}', {round_expression})[{ROUND_FIELDS.index(name)}]")


def _hook_fields(*phases: Phase) -> list[str]:
    """Return the names of the fields that say which hooks of these phases are due."""
    return [phase.template for phase in phases]
