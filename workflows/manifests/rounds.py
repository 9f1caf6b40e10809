"""The Argo templates of the rounds. A round shows one machine's replacement in the Argo UI, and runs its hooks.

The supervising step announces each round in the Lease, and a pod of these templates passes it on to Argo. The number of
rounds is not known in advance, so they run in batches that call themselves:

    rounds                 one batch
      next                 waits for the first round, unless the caller has passed it
      round-a ... round-e  one machine each: its hooks, and the pods that wait for its replacement
      more, rest           two further batches

A round's last pod also waits for the following round, and passes it on in the parameter `round`. The value is the
round's fields joined into one string, or `none` if no round follows. It is empty if the following round is unknown, as
after a failure.

All templates pass on two more inputs: `scope`, and `id`, which identifies the sequence that a round belongs to.
"""

from itertools import pairwise
from string import ascii_lowercase

from hera.workflows.parameter import Parameter

from guards.shared.stages import (
    NEXT_ROUND_TEMPLATE,
    NO_ROUND,
    NUMBER_INPUT,
    ROUND,
    ROUND_FIELDS,
    ROUNDS_TEMPLATE,
)
from workflows.manifests.expressions import (
    CONTINUE_ON_FAILURE,
    expression_outputs,
    expression_tag,
    forward_inputs,
    required_inputs,
    step_output,
)
from workflows.manifests.isolated import Step, Steps
from workflows.manifests.single_round import (
    BEFORE_PHASES,
    ROUND_INPUT,
    build_polling_pod,
    build_round_template,
    hook_fields,
    pod_arguments,
    round_field_tag,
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


def build_rounds_template(site: Site) -> Steps:
    """Return the Argo template of a batch of rounds.

    It runs in parallel with the step that supervises the rollout, and stops when that step ends. That step decides what
    a failure means, so a batch never fails. After a failed round, the next batch starts with a `next` pod.
    """
    output_fields = [name for name in ROUND_FIELDS if name not in hook_fields(*BEFORE_PHASES)]
    next_pod = build_polling_pod(site, NEXT_ROUND_TEMPLATE, output_fields)
    single_round = build_round_template(site)
    optional_inputs = [
        Parameter(name=ROUND, default=""),
        Parameter(name="levels", default=str(MAX_BATCH_DEPTH)),  # counts down in each nested batch
    ]

    with Steps(name=ROUNDS_TEMPLATE, inputs=[*required_inputs("id", "scope"), *optional_inputs]) as batch:
        Step(
            name=NEXT_ROUND_TEMPLATE,
            template=next_pod,
            arguments=pod_arguments(round_number="0"),
            when=expression_tag(f"{ROUND_INPUT} == ''"),
            continue_on=CONTINUE_ON_FAILURE,
        )

        # The first step gets its round from the caller or from `next`, and each later step from the step before it.
        first_round = f"{ROUND_INPUT} != '' ? {ROUND_INPUT} : ({step_output(NEXT_ROUND_TEMPLATE, ROUND)})"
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
            "position": round_field_tag(round_expression, NUMBER_INPUT),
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
