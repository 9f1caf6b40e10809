"""Remove the parts of a WorkflowTemplate that depend on the code of Python hooks."""

import re
from collections.abc import Collection

from guards.shared.argo.hooks import Phase
from guards.shared.argo.trials import TRIALS_TEMPLATE, TRY_TEMPLATE, VERDICT_TEMPLATE
from workflows.manifests.metadata import Manifest
from workflows.site import Site

_TRIAL_TEMPLATE_NAME = re.compile(rf"{TRY_TEMPLATE}-|({TRY_TEMPLATE}|{TRIALS_TEMPLATE}|{VERDICT_TEMPLATE})$")
"""Matches the names of the trials: the templates that try the hooks before a machine depends on them."""


def strip_python_hooks(site: Site, template: Manifest) -> Manifest:
    """Return the WorkflowTemplate with the templates and arguments of Python hooks emptied, and their trials removed.

    `doctor` can then compare two WorkflowTemplates without importing the hook files. The templates are sorted by name,
    because their order has no effect and differs between releases.
    """
    python_hooks: set[str] = set()
    for phase in Phase:
        for hook in site.hooks_in(phase):
            if hook.python is not None:
                python_hooks.add(phase.template_of(hook.name))

    stripped_templates = []
    for step_template in template["spec"].get("templates", []):
        if python_hooks and _TRIAL_TEMPLATE_NAME.match(step_template.get("name", "")):
            continue
        stripped_templates.append(_strip_hooks(step_template, python_hooks))
    stripped_templates.sort(key=lambda step_template: step_template.get("name", ""))
    return template | {"spec": template["spec"] | {"templates": stripped_templates}}


def _strip_hooks(template: Manifest, hook_names: Collection[str]) -> Manifest:
    """Reduce the template of a listed hook to its name. In other templates, drop the arguments for those hooks."""
    if template.get("name") in hook_names:
        return {"name": template["name"]}
    if "steps" not in template:
        return template
    groups = []
    for group in template["steps"]:
        groups.append([_strip_hook_arguments(step, hook_names) for step in group])
    return template | {"steps": groups}


def _strip_hook_arguments(step: Manifest, hook_names: Collection[str]) -> Manifest:
    if step.get("template") in hook_names:
        return step | {"arguments": {}}
    return step
