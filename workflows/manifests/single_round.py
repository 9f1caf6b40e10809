"""The Argo templates of one round, which shows a machine's replacement in the Argo UI and runs its hooks.

The parameter `round` holds the round's fields joined into one string. Pods read it from the Cluster's Lease.

Within a round, one template splits that string into fields, and calls the machine's template. Its steps are:

1. the `beforeRollout` and `beforeMachine` hooks, if any are due;
2. the pod `replace`, which waits until `afterMachine` hooks are due or the following round begins;
3. if those hooks are due, the hooks and then the pod `available`, which waits for the following round.
"""

from hera.workflows.parameter import Parameter

from guards.shared.hooks import CALL_PARAMETER, Phase
from guards.shared.stages import (
    MACHINE_TEMPLATE,
    NUMBER_INPUT,
    ROUND,
    ROUND_FIELDS,
    ROUND_SEPARATOR,
    STAGE_TEMPLATE,
    Stage,
)
from workflows.manifests.expressions import (
    expression_outputs,
    expression_tag,
    forward_inputs,
    required_inputs,
    step_output,
)
from workflows.manifests.isolated import Script, Step, Steps
from workflows.manifests.steps import (
    FIXED_STEP_INPUTS,
    INITIAL_PROGRESS,
    STEP_RETRY_STRATEGY,
    build_guards_script,
    file_output,
)
from workflows.site import Site

BEFORE_PHASES = (Phase.BEFORE_ROLLOUT, Phase.BEFORE_MACHINE)
ROUND_INPUT = f"inputs.parameters.{ROUND}"


def build_round_template(site: Site) -> Steps:
    """Return the template that splits a round into its fields, and passes them to the machine's template."""
    phases_without_hooks = [phase for phase in BEFORE_PHASES if not site.hooks_in(phase)]
    unused_fields = hook_fields(*phases_without_hooks)
    fields = [name for name in ROUND_FIELDS if name not in unused_fields]
    machine = _build_machine_template(site, fields)
    with Steps(
        name=ROUND,
        inputs=required_inputs("position", ROUND, "id", "scope"),
        outputs=expression_outputs(round=step_output(MACHINE_TEMPLATE, ROUND)),
        title="round-{{inputs.parameters.position}}",
    ) as single_round:
        arguments = {name: round_field_tag(ROUND_INPUT, name) for name in fields}
        arguments |= forward_inputs("id", "scope")
        Step(name=MACHINE_TEMPLATE, template=machine, arguments=arguments)
    return single_round


def _build_machine_template(site: Site, fields: list[str]) -> Steps:
    """Return the template of one machine's hooks and pods. Only `afterMachine` hooks make a second pod necessary."""
    has_after_hooks = bool(site.hooks_in(Phase.AFTER_MACHINE))
    output_fields = hook_fields(Phase.AFTER_MACHINE) if has_after_hooks else []
    pod = build_polling_pod(site, STAGE_TEMPLATE, output_fields, title="{{inputs.parameters.stage}}")

    next_round = step_output(Stage.REPLACE, ROUND)
    if has_after_hooks:
        next_round = _unless_skipped(Stage.AVAILABLE, step_output(Stage.AVAILABLE, ROUND), next_round)
    with Steps(
        name=MACHINE_TEMPLATE,
        inputs=required_inputs(*fields, "id", "scope"),
        outputs=expression_outputs(round=next_round),
        title="{{inputs.parameters.machine}}",
    ) as machine:
        for phase in filter(site.hooks_in, BEFORE_PHASES):
            _add_hooks(phase, f"inputs.parameters['{phase.template}']")
        _add_stage(pod, Stage.REPLACE)
        if has_after_hooks:
            after_call = step_output(Stage.REPLACE, Phase.AFTER_MACHINE.template)
            _add_hooks(Phase.AFTER_MACHINE, after_call)
            _add_stage(pod, Stage.AVAILABLE, when=_hooks_are_due(after_call))
    return machine


def _add_stage(pod: Script, stage: Stage, when: str | None = None) -> None:
    arguments = {"stage": str(stage), **pod_arguments(f"{{{{inputs.parameters.{NUMBER_INPUT}}}}}")}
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


def build_polling_pod(site: Site, name: str, results: list[str], title: str = "") -> Script:
    """Return the template of a pod that polls the Lease, and outputs `results` and the following round."""
    cluster = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")}
    fixed_values = cluster | FIXED_STEP_INPUTS
    fixed_values["chained"] = "true"  # the pod waits until hooks are due or the following round begins
    fixed_inputs = [Parameter(name=key, value=value) for key, value in fixed_values.items()]

    caller_inputs = required_inputs("round", "sequence", "scope")
    if name == STAGE_TEMPLATE:
        caller_inputs += required_inputs("stage")

    pod_outputs = [file_output(result, default="") for result in (*results, ROUND)]
    return build_guards_script(
        site,
        ROUND,
        [*caller_inputs, *fixed_inputs],
        name=name,
        title=title,
        outputs=pod_outputs,
        retry_strategy=STEP_RETRY_STRATEGY,
        **INITIAL_PROGRESS,
    )


def pod_arguments(round_number: str) -> dict[str, str]:
    return {"round": round_number, "sequence": "{{inputs.parameters.id}}", **forward_inputs("scope")}


def _unless_skipped(step: str, value: str, otherwise: str) -> str:
    """Return an Argo expression that gives `value` if the step has run, and `otherwise` if it was skipped."""
    # Argo evaluates an expression once before any step has run. With `?.status`, that early evaluation would succeed,
    # although the step's status is still unknown.
    return f"steps['{step}'].status != 'Skipped' ? ({value}) : ({otherwise})"


def round_field_tag(round_expression: str, name: str) -> str:
    """Return an Argo tag that extracts one field from the round that the expression `round_expression` gives."""
    return expression_tag(f"sprig.splitList('{ROUND_SEPARATOR}', {round_expression})[{ROUND_FIELDS.index(name)}]")


def hook_fields(*phases: Phase) -> list[str]:
    """Return the names of the fields that say which hooks of these phases are due."""
    return [phase.template for phase in phases]
