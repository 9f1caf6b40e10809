"""The templates of the user's hooks: a Steps template for each phase, and one template for each hook.

One WorkflowTemplate serves all clusters, so a phase's template has a step for every hook of that phase in the config
file. During a run, its input `call` selects the hooks that are due and gives each its values. The call is JSON, encoded
as base64:

    {"drain-storage": {"cluster": "homelab", "machine": "homelab-workers-old", ...}}

Argo skips the step of each hook that the call does not name.
"""

from collections.abc import Iterable
from itertools import chain

from guards.shared.hooks import CALL_PARAMETER, Phase
from workflows.manifests.expressions import expression_tag
from workflows.manifests.hook_code import PythonHookLoader
from workflows.manifests.hook_template import ENCODED_VALUES_INPUT, build_hook_template
from workflows.manifests.key_order import move_name_keys_first
from workflows.manifests.metadata import Manifest
from workflows.manifests.template_fields import input_parameters, inputs_section, name_value_pairs, result_output
from workflows.site import Site
from workflows.site.hooks import HOOK_ACCOUNT, Hook

DECODED_CALL = (
    f"fromJSON(inputs.parameters.{CALL_PARAMETER} == '' ? '{{}}' : fromBase64(inputs.parameters.{CALL_PARAMETER}))"
)
"""Argo expression that decodes the input parameter listing the hooks to run and their values."""


def build_templates(site: Site) -> list[Manifest]:
    """Return the Argo templates that run the user's hooks.

    This imports the user's Python hook files, unless `site` disables that. Raises SiteError if a hook cannot be
    imported or used.

    Add the templates to the WorkflowTemplate only after `pin_workflow_defaults`, so that they keep their timeouts.
    """
    loader = None
    if site.hook_files.importable:
        loader = PythonHookLoader(site.hook_files.folder, site.image.reference)

    manifests = []
    for phase in Phase:
        if hooks := site.hooks_in(phase):
            hook_templates = [build_hook_template(site, phase, hook, loader) for hook in hooks]
            manifests.append(_phase_template(phase, zip(hooks, hook_templates, strict=True)))
            manifests += hook_templates
    return [move_name_keys_first(manifest) for manifest in manifests]


def load_hook_template(site: Site, phase: Phase, hook: Hook) -> Manifest:
    """Return the template of one hook. This imports its file. Raises SiteError."""
    return build_hook_template(site, phase, hook, PythonHookLoader(site.hook_files.folder, site.image.reference))


def workflow_fields(site: Site) -> Manifest:
    """Return the WorkflowTemplate spec fields that set the hooks' ServiceAccount and default deadline.

    They are set for the whole Workflow, so that hooks defined by `templateRef` inherit them. The caller must merge them
    into the spec last, so that they override any other value.
    """
    hooks = list(chain.from_iterable(map(site.hooks_in, Phase)))
    if not hooks:
        return {}

    fields: Manifest = {"serviceAccountName": HOOK_ACCOUNT}
    timeouts = [hook.seconds for hook in hooks if hook.template_ref]
    if timeouts:
        fields["templateDefaults"] = {"activeDeadlineSeconds": max(timeouts)}
    return fields


def _phase_template(phase: Phase, hooks: Iterable[tuple[Hook, Manifest]]) -> Manifest:
    """Return the Steps template that runs a phase's hooks in order. `hooks` pairs each with its template."""
    steps = [build_hook_step(hook, template, hook.name) for hook, template in hooks]
    if phase is Phase.AFTER_ROLLOUT:
        steps = [step | {"continueOn": {"failed": True, "error": True}} for step in steps]

    phase_template: Manifest = {"name": phase.template, "inputs": inputs_section([CALL_PARAMETER])}
    if phase is Phase.BEFORE_MACHINE:  # the afterMachine hooks get these results as `prepared`
        results = [result_output(step["name"], step["name"]) for step in steps]
        phase_template["outputs"] = {"parameters": results}
    phase_template["failFast"] = False
    phase_template["steps"] = [[step] for step in steps]  # Argo runs the groups one after another
    return phase_template


def build_hook_step(hook: Hook, template: Manifest, key: str, values: str = "") -> Manifest:
    """Return the Argo step that runs a hook if the call has an entry named `key`.

    The hook gets the values of that entry, unless `values` gives another Argo expression for them. The arguments must
    be valid even if the hook is skipped, because Argo substitutes them before it evaluates `when`.
    """
    values_expression = values or f"{DECODED_CALL}['{key}']"
    argument_values = {name: expression_tag(f"{values_expression}?.{name} ?? ''") for name in hook.values}
    argument_values[ENCODED_VALUES_INPUT] = expression_tag(f"toBase64(toJson({values_expression}))")
    argument_values |= hook.with_

    declared = [parameter["name"] for parameter in input_parameters(template)]
    arguments = {name: argument_values[name] for name in declared if name in argument_values}

    step = {"name": key, "template": template["name"], "when": expression_tag(f"'{key}' in {DECODED_CALL}")}
    if arguments:
        step["arguments"] = {"parameters": name_value_pairs(arguments)}
    return step
