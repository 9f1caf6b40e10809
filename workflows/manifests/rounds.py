"""The Argo templates of the rounds."""

from hera.workflows import models
from hera.workflows.parameter import Parameter

from guards.shared.hooks import CALL, Phase
from guards.shared.stages import MACHINE, NEXT, NUMBER, POOL, ROUND, ROUNDS, STAGE, STAGES, Stage
from workflows.manifests.expressions import TOLERATED, given, inputs, output_of, pasted
from workflows.manifests.isolated import Script, Step, Steps
from workflows.manifests.steps import OWN, RETRY, output, script
from workflows.site import Site

_BEFORE = (Phase.BEFORE_ROLLOUT, Phase.BEFORE_MACHINE)
_LAST = f"workflow.outputs?.parameters?.{ROUND} ?? ''"
_PREFIX = "inputs.parameters.id + ' '"
_LENGTH = pasted(f"({_LAST}) startsWith {_PREFIX} ? sprig.trimPrefix({_PREFIX}, {_LAST}) : '1'")
"""The Argo expression for the length of the `withSequence` loop over the machines to replace.

The number of machines is not known in advance. So the length starts at 1, and grows by one whenever an iteration finds
a machine to replace. This works because Argo evaluates the expression again at each reconciliation.
"""


def rounds(site: Site) -> Steps:
    """Return the Argo template that loops over the rounds.

    It runs in parallel with the step that supervises the rollout, and stops when that step ends.
    """
    one = _round(site)
    with Steps(name=ROUNDS, inputs=inputs("id", "scope"), parallelism=1) as sequence:
        Step(
            name=ROUND,
            template=one,
            with_sequence=models.Sequence(start=models.IntOrString(root="1"), end=models.IntOrString(root=_LENGTH)),
            arguments={"position": "{{item}}", **given("id", "scope")},
            continue_on=TOLERATED,  # the step beside the rounds decides what a failure means
        )
    return sequence


def _round(site: Site) -> Steps:
    before = [phase.template for phase in _BEFORE if site.hooks_in(phase)]
    found = [MACHINE, NUMBER, POOL, STAGES, *before]
    lengthens = output(ROUND, "{{inputs.parameters.sequence}} {{inputs.parameters.round}}")
    lengthens.global_name = ROUND
    choose = _pod(site, NEXT, [*(output(name, "") for name in found), lengthens])
    machine = _machine(site, found)
    with Steps(
        name=ROUND, inputs=inputs("position", "id", "scope"), title="round-{{inputs.parameters.position}}"
    ) as one:
        Step(name=NEXT, template=choose, arguments=_of_pod("{{inputs.parameters.position}}"))
        Step(
            name=MACHINE,
            template=machine,
            arguments={name: pasted(output_of(NEXT, name)) for name in found} | given("id", "scope"),
            when=pasted(f"({output_of(NEXT, MACHINE)}) != ''"),
        )
    return one


def _machine(site: Site, found: list[str]) -> Steps:
    phases = [phase for phase in (*_BEFORE, Phase.AFTER_MACHINE) if site.hooks_in(phase)]
    pod = _pod(site, STAGE, [output(phase.template, "") for phase in phases], "{{inputs.parameters.stage}}")

    def stage(which: Stage) -> None:
        planned = pasted(f"'{which}' in sprig.splitList(' ', inputs.parameters.{STAGES})")
        arguments = {"stage": str(which), **_of_pod(f"{{{{inputs.parameters.{NUMBER}}}}}")}
        Step(name=str(which), template=pod, arguments=arguments, when=None if which is Stage.REPLACE else planned)

    def hooks(phase: Phase, after: Stage) -> None:
        """Add the Argo step that runs the hooks of `phase`, such as `beforeMachine`.

        `after` names the preceding step, whose output holds the hooks' arguments. If that step was skipped, the
        arguments come from the enclosing template's inputs.
        """
        call = output_of(after, phase.template)
        if phase in _BEFORE:
            # Argo first tries the expression before any step has run. With `?.status`, that try would succeed.
            call = f"steps['{after}'].status == 'Succeeded' ? ({call}) : inputs.parameters['{phase.template}']"
            call = call if site.has_checks else f"inputs.parameters['{phase.template}']"
        if phase in phases:
            Step(
                name=phase.template,
                template=phase.template,
                arguments={CALL: pasted(call)},
                when=pasted(f"({call}) != ''"),
            )

    with Steps(name=MACHINE, inputs=inputs(*found, "id", "scope"), title="{{inputs.parameters.machine}}") as machine:
        if site.has_checks:
            stage(Stage.CHECK_BEFORE)
        hooks(Phase.BEFORE_ROLLOUT, Stage.CHECK_BEFORE)
        hooks(Phase.BEFORE_MACHINE, Stage.CHECK_BEFORE)
        stage(Stage.REPLACE)
        hooks(Phase.AFTER_MACHINE, Stage.REPLACE)
        if Phase.AFTER_MACHINE in phases:
            stage(Stage.AVAILABLE)
        if site.soaks:
            stage(Stage.SOAK)
        if site.has_checks:
            stage(Stage.CHECK)
    return machine


def _of_pod(number: str) -> dict[str, str]:
    return {"round": number, "sequence": "{{inputs.parameters.id}}", **given("scope")}


def _pod(site: Site, name: str, outputs: list[Parameter], title: str = "") -> Script:
    cluster = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")}
    fixed = [Parameter(name=key, value=value) for key, value in (cluster | OWN).items()]
    asked = inputs("round", "sequence", "scope", *(["stage"] if name == STAGE else []))
    return script(site, ROUND, [*asked, *fixed], name=name, title=title, outputs=outputs or None, retry_strategy=RETRY)
