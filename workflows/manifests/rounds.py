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
_MORE = "more"
_REST = "rest"

_HAS_BEGUN = f"steps['{_ROUND_STEPS[0]}'].status != 'Skipped'"
"""False if `next` found no round, or failed. No further batch may follow then, or the loop would spin."""
_HAS_NOT_ENDED = f"all({_ROUND_STEPS}, steps[#].outputs?.parameters?.{ROUND} != '{NO_ROUND}')"
_LAST_OUTPUT = (
    f"let ran = findLast({[*_ROUND_STEPS, _MORE, _REST]}, steps[#].status != 'Skipped');\n"
    f"ran == nil ? '{NO_ROUND}' : "
    f"(steps[ran].outputs?.parameters?.{ROUND} ?? (ran in {[_MORE, _REST]} ? '{NO_ROUND}' : ''))"
)
"""The output of the last step that ran. A failed round has none, and leaves the following one unknown. A failed batch
ends the loop.
"""


def rounds(site: Site) -> Steps:
    """Return the Argo template of a batch of rounds.

    It runs in parallel with the step that supervises the rollout, and stops when that step ends. That step decides what
    a failure means, so a batch never fails. After a failed round, the next batch starts with a `next` pod.
    """
    next_pod = _relay_pod(site, NEXT, [name for name in FIELDS if name not in _call_fields(*_BEFORE_PHASES)])
    single_round = _round(site)
    optional = [Parameter(name=ROUND, default=""), Parameter(name="levels", default=str(LEVELS))]
    with Steps(name=ROUNDS, inputs=[*inputs("id", "scope"), *optional]) as batch:
        Step(
            name=NEXT,
            template=next_pod,
            arguments=_pod_arguments("0"),
            when=as_tag(f"{_ROUND_INPUT} == ''"),
            continue_on=TOLERATED,
        )
        following = f"{_ROUND_INPUT} != '' ? {_ROUND_INPUT} : ({output_of(NEXT, ROUND)})"
        for name in _ROUND_STEPS:
            Step(
                name=name,
                template=single_round,
                arguments={ROUND: as_tag(following), "position": _field(following, NUMBER), **forwarded("id", "scope")},
                when=as_tag(f"({following}) not in ['', '{NO_ROUND}']"),
                continue_on=TOLERATED,
            )
            following = output_of(name, ROUND)
        _add_nested_batch(_MORE, following, when=f"{_HAS_BEGUN} && {_HAS_NOT_ENDED} && inputs.parameters.levels != '1'")
        following = output_of(_MORE, ROUND, NO_ROUND)
        _add_nested_batch(
            _REST, following, when=f"steps['{_MORE}'].status != 'Skipped' && ({following}) != '{NO_ROUND}'"
        )
    batch.outputs = outputs(round=_LAST_OUTPUT)
    return batch


def _add_nested_batch(name: str, following: str, when: str) -> None:
    """Add a step that runs a further batch, from the round `following` on."""
    arguments = {ROUND: as_tag(following), "levels": as_tag("asInt(inputs.parameters.levels) - 1")}
    Step(
        name=name,
        template=ROUNDS,
        arguments=arguments | forwarded("id", "scope"),
        when=as_tag(when),
        continue_on=TOLERATED,
    )


def _unless_skipped(step: str, value: str, otherwise: str) -> str:
    """Return an Argo expression that gives `value` if the step has run, and `otherwise` if it was skipped."""
    # Argo first tries an expression before any step has run. With `?.status`, that try would succeed.
    return f"steps['{step}'].status != 'Skipped' ? ({value}) : ({otherwise})"


def _field(round_: str, name: str) -> str:
    """Return an Argo tag that extracts one field from the round that the expression `round_` gives."""
    return as_tag(f"sprig.splitList('{SEPARATOR}', {round_})[{FIELDS.index(name)}]")


def _call_fields(*phases: Phase) -> list[str]:
    """Return the names of the fields that say which hooks of these phases are due."""
    return [phase.template for phase in phases]


def _round(site: Site) -> Steps:
    """Return the template that splits a round into its fields, and passes them to the machine's template."""
    unused = _call_fields(*(phase for phase in _BEFORE_PHASES if not site.hooks_in(phase)))
    fields = [name for name in FIELDS if name not in unused]
    machine = _machine(site, fields)
    with Steps(
        name=ROUND,
        inputs=inputs("position", ROUND, "id", "scope"),
        outputs=outputs(round=output_of(MACHINE, ROUND)),
        title="round-{{inputs.parameters.position}}",
    ) as single_round:
        arguments = {name: _field(_ROUND_INPUT, name) for name in fields} | forwarded("id", "scope")
        Step(name=MACHINE, template=machine, arguments=arguments)
    return single_round


def _machine(site: Site, fields: list[str]) -> Steps:
    """Return the template of one machine's hooks and pods. Only `afterMachine` hooks make a second pod necessary."""
    after = [Phase.AFTER_MACHINE] if site.hooks_in(Phase.AFTER_MACHINE) else []
    pod = _relay_pod(site, STAGE, _call_fields(*after), "{{inputs.parameters.stage}}")

    def add_stage(stage: Stage, when: str | None = None) -> None:
        arguments = {"stage": str(stage), **_pod_arguments(f"{{{{inputs.parameters.{NUMBER}}}}}")}
        Step(name=str(stage), template=pod, arguments=arguments, when=when)

    def add_hooks(phase: Phase, call: str) -> str:
        """Add the step that runs a phase's hooks, and return its `when` condition."""
        condition = as_tag(f"({call}) != ''")
        Step(name=phase.template, template=phase.template, arguments={CALL: as_tag(call)}, when=condition)
        return condition

    following = output_of(Stage.REPLACE, ROUND)
    if after:
        following = _unless_skipped(Stage.AVAILABLE, output_of(Stage.AVAILABLE, ROUND), following)
    with Steps(
        name=MACHINE,
        inputs=inputs(*fields, "id", "scope"),
        outputs=outputs(round=following),
        title="{{inputs.parameters.machine}}",
    ) as machine:
        for phase in filter(site.hooks_in, _BEFORE_PHASES):
            add_hooks(phase, f"inputs.parameters['{phase.template}']")
        add_stage(Stage.REPLACE)
        for phase in after:
            hooks_are_due = add_hooks(phase, output_of(Stage.REPLACE, phase.template))
            add_stage(Stage.AVAILABLE, when=hooks_are_due)
    return machine


def _pod_arguments(number: str) -> dict[str, str]:
    return {"round": number, "sequence": "{{inputs.parameters.id}}", **forwarded("scope")}


def _relay_pod(site: Site, name: str, results: list[str], title: str = "") -> Script:
    """Return the template of a pod that polls the Lease, and outputs `results` and the following round."""
    cluster = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")}
    fixed = [Parameter(name=key, value=value) for key, value in (cluster | OWN | {"chained": "true"}).items()]
    passed = inputs("round", "sequence", "scope", *(["stage"] if name == STAGE else []))
    written = [output(result, "") for result in (*results, ROUND)]
    return script(
        site, ROUND, [*passed, *fixed], name=name, title=title, outputs=written, retry_strategy=RETRY, **EXPECTS_MORE
    )
