"""The arguments of the WorkflowTemplates: the parameters of a run, with their defaults from the config file."""

from typing import Any

from hera.workflows import models
from hera.workflows.parameter import Parameter

from guards.parameters import ASKED, ParameterSpec
from workflows.manifests.run_defaults import default_of, differs
from workflows.site import Site


def arguments(site: Site) -> list[Parameter]:
    return [_argument(knob, site) for knob in ASKED]


def _argument(knob: ParameterSpec, site: Site) -> Parameter:
    """Return one argument of the WorkflowTemplate.

    A required argument gets a `valueFrom` that names a nonexistent ConfigMap, so the run does not start unless the
    submitter gives a value. Leaving out both `value` and `valueFrom` would not work: `argo lint` and Argo Server would
    reject the template's `onExit`.
    """
    value = default_of(site, knob)
    meaning = knob.help
    choices = knob.choices
    if differs(site, knob):
        value = ""
        meaning = f"{meaning} Empty: as the site has it for the cluster."
        choices = choices and ("", *choices)
    fields: dict[str, Any] = {"value": value}
    if value is None:
        absent = models.ConfigMapKeySelector(name="capi-rollout-parameter-is-required", key=knob.name)
        fields = {"value_from": models.ValueFrom(config_map_key_ref=absent)}
    if choices:
        fields["enum"] = list(choices)
    return Parameter(name=knob.name, description=meaning, **fields)
