"""The arguments of the WorkflowTemplates: the parameters of a run, with their defaults from the config file."""

from typing import Any

from hera.workflows import models
from hera.workflows.parameter import Parameter

from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.parameter_specs import ParameterSpec
from workflows.manifests.settings import parameter_default, varies_by_cluster
from workflows.site import Site


def build_run_arguments(site: Site) -> list[Parameter]:
    """Return an argument for each run parameter that a submitter can set."""
    return [_build_argument(spec, site) for spec in USER_PARAMETER_SPECS]


def _build_argument(spec: ParameterSpec, site: Site) -> Parameter:
    """Return one argument of the WorkflowTemplate.

    A required argument gets a `valueFrom` that names a nonexistent ConfigMap, so the run does not start unless the
    submitter gives a value. Leaving out both `value` and `valueFrom` would not work: `argo lint` and Argo Server would
    reject the template's `onExit`.
    """
    value = parameter_default(site, spec)
    description = spec.help
    choices = spec.choices
    if varies_by_cluster(site, spec):
        # An empty argument makes the steps look up the cluster's own value at run time.
        value = ""
        description = f"{description} Empty: as the site has it for the cluster."
        choices = choices and ("", *choices)

    fields: dict[str, Any] = {"value": value}
    if value is None:
        missing_config_map = models.ConfigMapKeySelector(name="capi-rollout-parameter-is-required", key=spec.name)
        fields = {"value_from": models.ValueFrom(config_map_key_ref=missing_config_map)}
    if choices:
        fields["enum"] = list(choices)
    return Parameter(name=spec.name, description=description, **fields)
