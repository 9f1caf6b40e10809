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
"""

from hera.workflows.parameter import Parameter

from guards.shared.hooks import CALL, Phase
from guards.shared.stages import FIELDS, MACHINE, NEXT, NO_ROUND, NUMBER, ROUND, ROUNDS, SEPARATOR, STAGE, Stage
from workflows.manifests.expressions import TOLERATED, as_tag, forwarded, inputs, output_of, outputs
from workflows.manifests.isolated import Script, Step, Steps
from workflows.manifests.steps import EXPECTS_MORE, OWN, RETRY, output, script
from workflows.site import Site

BATCH = 5
"""The number of rounds in a batch. Each one that is not needed costs a skipped node."""
LEVELS = 12
"""How deeply batches nest.

Argo allows 100 nested calls, of which a run's suspensions may take half. A batch calls itself twice, so these levels
hold 4,095 batches, more than fit into a Workflow.
"""

_BEFORE_PHASES = (Phase.BEFORE_ROLLOUT, Phase.BEFORE_MACHINE)
_ROUND_INPUT = f"inputs.parameters.{ROUND}"
_ROUND_STEPS = [f"{ROUND}-{letter}" for letter in "abcdefghij"[:BATCH]]
_MORE_STEP = "more"
_REST_STEP = "rest"

_HAS_BEGUN = f"steps['{_ROUND_STEPS[0]}'].status != 'Skipped'"
"""False if `next` found no round, or failed. No further batch may follow then, or the loop would spin."""
_HAS_NOT_ENDED = f"all({_ROUND_STEPS}, steps[#].outputs?.parameters?.{ROUND} != '{NO_ROUND}')"
_LAST_OUTPUT = (
    f"let ran = findLast({[*_ROUND_STEPS, _MORE_STEP, _REST_STEP]}, steps[#].status != 'Skipped');\n"
    f"ran == nil ? '{NO_ROUND}' : "
    f"(steps[ran].outputs?.parameters?.{ROUND} ?? (ran in {[_MORE_STEP, _REST_STEP]} ? '{NO_ROUND}' : ''))"
)
"""The Argo expression for the round that follows a batch, which is the output of the last step that ran.

If that step is a failed round, the result is empty (unknown). If it is a failed batch, the result is `none`, which
ends the loop.
"""


def rounds(site: Site) -> Steps:
    """Return the Argo template of a batch of rounds.

    It runs in parallel with the step that supervises the rollout, and stops when that step ends. That step decides what
    a failure means, so a batch never fails. After a failed round, the next batch starts with a `next` pod.
    """
    next_pod = _relay_pod(site, NEXT, [name for name in FIELDS if name not in _call_fields(*_BEFORE_PHASES)])
    single_round = _build_round_template(site)
    optional_inputs = [Parameter(name=ROUND, default=""), Parameter(name="levels", default=str(LEVELS))]

    with Steps(name=ROUNDS, inputs=[*inputs("id", "scope"), *optional_inputs]) as batch:
        Step(
            name=NEXT,
            template=next_pod,
            arguments=_pod_arguments(round_number="0"),
            when=as_tag(f"{_ROUND_INPUT} == ''"),
            continue_on=TOLERATED,
        )

        # The first step gets its round from the caller or from `next`, and each later step from the step before it.
        next_round = f"{_ROUND_INPUT} != '' ? {_ROUND_INPUT} : ({output_of(NEXT, ROUND)})"
        for name in _ROUND_STEPS:
            Step(
                name=name,
                template=single_round,
                arguments={
                    ROUND: as_tag(next_round),
                    "position": _round_field_tag(next_round, NUMBER),
                    **forwarded("id", "scope"),
                },
                when=as_tag(f"({next_round}) not in ['', '{NO_ROUND}']"),
                continue_on=TOLERATED,
            )
            next_round = output_of(name, ROUND)

        needs_more = f"{_HAS_BEGUN} && {_HAS_NOT_ENDED} && inputs.parameters.levels != '1'"
        _add_nested_batch(_MORE_STEP, next_round, when=needs_more)

        next_round = output_of(_MORE_STEP, ROUND, default=NO_ROUND)
        needs_rest = f"steps['{_MORE_STEP}'].status != 'Skipped' && ({next_round}) != '{NO_ROUND}'"
        _add_nested_batch(_REST_STEP, next_round, when=needs_rest)
    batch.outputs = outputs(round=_LAST_OUTPUT)
    return batch


def _add_nested_batch(name: str, next_round: str, when: str) -> None:
    """Add a step that runs a further batch, from the round `next_round` on."""
    arguments = {ROUND: as_tag(next_round), "levels": as_tag("asInt(inputs.parameters.levels) - 1")}
    Step(
        name=name,
        template=ROUNDS,
        arguments=arguments | forwarded("id", "scope"),
        when=as_tag(when),
        continue_on=TOLERATED,
    )


def _unless_skipped(step: str, value: str, otherwise: str) -> str:
    """Return an Argo expression that gives `value` if the step has run, and `otherwise` if it was skipped."""
    # Argo evaluates an expression once before any step has run. With `?.status`, that early evaluation would succeed,
    # although the step's status is still unknown.
    return f"steps['{step}'].status != 'Skipped' ? ({value}) : ({otherwise})"


def _round_field_tag(round_expression: str, name: str) -> str:
    """Return an Argo tag that extracts one field from the round that the expression `round_expression` gives."""
    return as_tag(f"sprig.splitList('{SEPARATOR}', {round_expression})[{FIELDS.index(name)}]")


def _call_fields(*phases: Phase) -> list[str]:
    """Return the names of the fields that say which hooks of these phases are due."""
    return [phase.template for phase in phases]


def _build_round_template(site: Site) -> Steps:
    """Return the template that splits a round into its fields, and passes them to the machine's template."""
    unused_fields = _call_fields(*(phase for phase in _BEFORE_PHASES if not site.hooks_in(phase)))
    fields = [name for name in FIELDS if name not in unused_fields]
    machine = _build_machine_template(site, fields)
    with Steps(
        name=ROUND,
        inputs=inputs("position", ROUND, "id", "scope"),
        outputs=outputs(round=output_of(MACHINE, ROUND)),
        title="round-{{inputs.parameters.position}}",
    ) as single_round:
        arguments = {name: _round_field_tag(_ROUND_INPUT, name) for name in fields} | forwarded("id", "scope")
        Step(name=MACHINE, template=machine, arguments=arguments)
    return single_round


def _build_machine_template(site: Site, fields: list[str]) -> Steps:
    """Return the template of one machine's hooks and pods. Only `afterMachine` hooks make a second pod necessary."""
    after_phases = [Phase.AFTER_MACHINE] if site.hooks_in(Phase.AFTER_MACHINE) else []
    pod = _relay_pod(site, STAGE, _call_fields(*after_phases), title="{{inputs.parameters.stage}}")

    def add_stage(stage: Stage, when: str | None = None) -> None:
        arguments = {"stage": str(stage), **_pod_arguments(f"{{{{inputs.parameters.{NUMBER}}}}}")}
        Step(name=str(stage), template=pod, arguments=arguments, when=when)

    def add_hooks(phase: Phase, call: str) -> str:
        """Add the step that runs a phase's hooks, and return its `when` condition."""
        condition = as_tag(f"({call}) != ''")
        Step(name=phase.template, template=phase.template, arguments={CALL: as_tag(call)}, when=condition)
        return condition

    next_round = output_of(Stage.REPLACE, ROUND)
    if after_phases:
        next_round = _unless_skipped(Stage.AVAILABLE, output_of(Stage.AVAILABLE, ROUND), next_round)
    with Steps(
        name=MACHINE,
        inputs=inputs(*fields, "id", "scope"),
        outputs=outputs(round=next_round),
        title="{{inputs.parameters.machine}}",
    ) as machine:
        for phase in filter(site.hooks_in, _BEFORE_PHASES):
            add_hooks(phase, f"inputs.parameters['{phase.template}']")
        add_stage(Stage.REPLACE)
        for phase in after_phases:
            hooks_are_due = add_hooks(phase, output_of(Stage.REPLACE, phase.template))
            add_stage(Stage.AVAILABLE, when=hooks_are_due)
    return machine


def _pod_arguments(round_number: str) -> dict[str, str]:
    return {"round": round_number, "sequence": "{{inputs.parameters.id}}", **forwarded("scope")}


def _relay_pod(site: Site, name: str, results: list[str], title: str = "") -> Script:
    """Return the template of a pod that polls the Lease, and outputs `results` and the following round."""
    cluster = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")}
    fixed_inputs = [Parameter(name=key, value=value) for key, value in (cluster | OWN | {"chained": "true"}).items()]
    caller_inputs = inputs("round", "sequence", "scope", *(["stage"] if name == STAGE else []))
    pod_outputs = [output(result, default="") for result in (*results, ROUND)]
    return script(
        site,
        ROUND,
        [*caller_inputs, *fixed_inputs],
        name=name,
        title=title,
        outputs=pod_outputs,
        retry_strategy=RETRY,
        **EXPECTS_MORE,
    )
