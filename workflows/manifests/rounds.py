"""The Argo templates of the rounds.

The number of rounds is not known in advance, so they run in batches that call themselves. A round's last pod also waits
for the following round, and passes it on in the parameter `round`. An empty value means that this is not known.
"""

from hera.workflows.parameter import Parameter

from guards.shared.hooks import CALL, Phase
from guards.shared.stages import FIELDS, MACHINE, NEXT, NO_ROUND, NUMBER, ROUND, ROUNDS, SEPARATOR, STAGE, Stage
from workflows.manifests.expressions import TOLERATED, forwarded, inputs, output_of, outputs, pasted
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

_BEFORE = (Phase.BEFORE_ROLLOUT, Phase.BEFORE_MACHINE)
_GIVEN = f"inputs.parameters.{ROUND}"
_ROUNDS = [f"{ROUND}-{letter}" for letter in "abcdefghij"[:BATCH]]
_MORE = "more"
_REST = "rest"

_HAS_BEGUN = f"steps['{_ROUNDS[0]}'].status != 'Skipped'"
"""False if `next` found no round, or failed. No further batch may follow then, or the loop would spin."""
_HAS_NOT_ENDED = f"all({_ROUNDS}, steps[#].outputs?.parameters?.{ROUND} != '{NO_ROUND}')"
_LATEST = (
    f"let ran = findLast({[*_ROUNDS, _MORE, _REST]}, steps[#].status != 'Skipped');\n"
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
    first = _pod(site, NEXT, [name for name in FIELDS if name not in _calls(*_BEFORE)])
    single_round = _round(site)
    optional = [Parameter(name=ROUND, default=""), Parameter(name="levels", default=str(LEVELS))]
    with Steps(name=ROUNDS, inputs=[*inputs("id", "scope"), *optional]) as batch:
        Step(name=NEXT, template=first, arguments=_of_pod("0"), when=pasted(f"{_GIVEN} == ''"), continue_on=TOLERATED)
        following = f"{_GIVEN} != '' ? {_GIVEN} : ({output_of(NEXT, ROUND)})"
        for name in _ROUNDS:
            Step(
                name=name,
                template=single_round,
                arguments={ROUND: pasted(following), "position": _field(following, NUMBER), **forwarded("id", "scope")},
                when=pasted(f"({following}) not in ['', '{NO_ROUND}']"),
                continue_on=TOLERATED,
            )
            following = output_of(name, ROUND)
        _deeper(_MORE, following, when=f"{_HAS_BEGUN} && {_HAS_NOT_ENDED} && inputs.parameters.levels != '1'")
        following = output_of(_MORE, ROUND, NO_ROUND)
        _deeper(_REST, following, when=f"steps['{_MORE}'].status != 'Skipped' && ({following}) != '{NO_ROUND}'")
    batch.outputs = outputs(round=_LATEST)
    return batch


def _deeper(name: str, following: str, when: str) -> None:
    """Add a step that runs a further batch, from the round `following` on."""
    arguments = {ROUND: pasted(following), "levels": pasted("asInt(inputs.parameters.levels) - 1")}
    Step(
        name=name,
        template=ROUNDS,
        arguments=arguments | forwarded("id", "scope"),
        when=pasted(when),
        continue_on=TOLERATED,
    )


def _unless_skipped(step: str, value: str, otherwise: str) -> str:
    # Argo first tries an expression before any step has run. With `?.status`, that try would succeed.
    return f"steps['{step}'].status != 'Skipped' ? ({value}) : ({otherwise})"


def _field(round_: str, name: str) -> str:
    return pasted(f"sprig.splitList('{SEPARATOR}', {round_})[{FIELDS.index(name)}]")


def _calls(*phases: Phase) -> list[str]:
    return [phase.template for phase in phases]


def _round(site: Site) -> Steps:
    unused = _calls(*(phase for phase in _BEFORE if not site.hooks_in(phase)))
    fields = [name for name in FIELDS if name not in unused]
    machine = _machine(site, fields)
    with Steps(
        name=ROUND,
        inputs=inputs("position", ROUND, "id", "scope"),
        outputs=outputs(round=output_of(MACHINE, ROUND)),
        title="round-{{inputs.parameters.position}}",
    ) as single_round:
        arguments = {name: _field(_GIVEN, name) for name in fields} | forwarded("id", "scope")
        Step(name=MACHINE, template=machine, arguments=arguments)
    return single_round


def _machine(site: Site, fields: list[str]) -> Steps:
    """Return the template of one machine's hooks and pods. Only `afterMachine` hooks make a second pod necessary."""
    after = [Phase.AFTER_MACHINE] if site.hooks_in(Phase.AFTER_MACHINE) else []
    pod = _pod(site, STAGE, _calls(*after), "{{inputs.parameters.stage}}")

    def stage(which: Stage, when: str | None = None) -> None:
        arguments = {"stage": str(which), **_of_pod(f"{{{{inputs.parameters.{NUMBER}}}}}")}
        Step(name=str(which), template=pod, arguments=arguments, when=when)

    def hooks(phase: Phase, call: str) -> str:
        called = pasted(f"({call}) != ''")
        Step(name=phase.template, template=phase.template, arguments={CALL: pasted(call)}, when=called)
        return called

    following = output_of(Stage.REPLACE, ROUND)
    if after:
        following = _unless_skipped(Stage.AVAILABLE, output_of(Stage.AVAILABLE, ROUND), following)
    with Steps(
        name=MACHINE,
        inputs=inputs(*fields, "id", "scope"),
        outputs=outputs(round=following),
        title="{{inputs.parameters.machine}}",
    ) as machine:
        for phase in filter(site.hooks_in, _BEFORE):
            hooks(phase, f"inputs.parameters['{phase.template}']")
        stage(Stage.REPLACE)
        for phase in after:
            stage(Stage.AVAILABLE, when=hooks(phase, output_of(Stage.REPLACE, phase.template)))
    return machine


def _of_pod(number: str) -> dict[str, str]:
    return {"round": number, "sequence": "{{inputs.parameters.id}}", **forwarded("scope")}


def _pod(site: Site, name: str, results: list[str], title: str = "") -> Script:
    cluster = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")}
    fixed = [Parameter(name=key, value=value) for key, value in (cluster | OWN | {"chained": "true"}).items()]
    passed = inputs("round", "sequence", "scope", *(["stage"] if name == STAGE else []))
    written = [output(result, "") for result in (*results, ROUND)]
    return script(
        site, ROUND, [*passed, *fixed], name=name, title=title, outputs=written, retry_strategy=RETRY, **EXPECTS_MORE
    )
