"""Validate parameters that arrive as text, from flags or from a Workflow, and report mistakes by name and flag.

Throughout, `texts` holds the unparsed values by name, such as `{"clusterName": "homelab", "pollInterval": "30s"}`.
"""

from collections.abc import Mapping, Sequence
from typing import Any, TypeVar

from pydantic import BaseModel, ValidationError

from guards.exits import Exit
from guards.parameters import CONTRACT, ENFORCING_CONTRACT, KNOBS, USER_PARAMETER_SPECS, Parameters
from guards.shared.parameter_specs import ParameterSpec
from guards.shared.site_values import read_site_values
from guards.shared.text import did_you_mean, short_repr
from guards.subcommand_parameters import BACKSTOP_SPECS, SUBMIT_SPECS, SubmitParameters

_ALL_CLUSTERS = ""
"""The key under which `read_site_values` returns the defaults of all clusters."""
_BACKSTOP_ONLY_SPECS = [spec for spec in BACKSTOP_SPECS if spec.field_name not in Parameters.model_fields]
FLAG_SPECS = (*KNOBS, *_BACKSTOP_ONLY_SPECS)
"""Every flag: the parameters of a run (`KNOBS`), and those of `backstop`, the periodic search for missed runs."""
_SPEC_BY_NAME = {spec.name: spec for spec in FLAG_SPECS}

Model = TypeVar("Model", bound=BaseModel)


class BadInput(Exception):
    """Raised for invalid input, before anything is changed.

    `exit` is the exit code: USAGE for invalid parameters, or CONTRACT if the image is incompatible with the
    WorkflowTemplate.
    """

    def __init__(self, message: str, code: Exit = Exit.USAGE) -> None:
        super().__init__(message)
        self.exit = code


def read_parameters(texts: Mapping[str, str]) -> Parameters:
    """Build Parameters from workflow parameter names and values.

    Raise BadInput that lists each invalid parameter with its actual and expected value.
    """
    return validate_parameters(with_site_defaults(texts), Parameters, KNOBS)


def read_submit_parameters(texts: Mapping[str, str]) -> SubmitParameters:
    """Parse the inputs of the `submit` step, with which a user's own Workflow starts a run. Raise BadInput."""
    run_arguments = _read_run_arguments(texts)
    run_input_names = {"cluster", "clusters", *(spec.name for spec in USER_PARAMETER_SPECS)}
    step_inputs = {name: value for name, value in texts.items() if name not in run_input_names}
    return validate_parameters({**step_inputs, "arguments": run_arguments}, SubmitParameters, SUBMIT_SPECS)


def _read_run_arguments(texts: Mapping[str, str]) -> dict[str, str]:
    """Return the arguments of the run to submit. Empty inputs are left out, so that they keep their defaults.

    The input `cluster` selects one of the config file's clusters, which the input `clusters` lists.
    """
    known_clusters = texts.get("clusters", "").split(",")
    namespace, name = find_cluster(texts.get("cluster", ""), known_clusters)
    arguments = {"clusterName": name, "clusterNamespace": namespace}
    for spec in USER_PARAMETER_SPECS:
        if value := texts.get(spec.name):
            arguments.setdefault(spec.name, value)
    read_parameters(arguments)  # called only to validate them
    return arguments


def find_cluster(requested: str, known_clusters: Sequence[str]) -> tuple[str, str]:
    """Look up a cluster, given as NAME or NAMESPACE/NAME, and return its namespace and name.

    Raise BadInput unless it matches exactly one NAMESPACE/NAME in `known_clusters`.
    """
    names = [cluster.partition("/")[2] for cluster in known_clusters]
    matching = []
    for cluster, name in zip(known_clusters, names, strict=True):
        if requested and requested in (cluster, name):
            matching.append(cluster)

    if not matching:
        suggestions = known_clusters if "/" in requested else names
        hint = did_you_mean(requested, suggestions) or ". Next: add it to `clusters`"
        raise BadInput(f"cluster {short_repr(requested)} is not in the config file{hint}")
    if len(matching) > 1:
        raise BadInput(f"there are several clusters {requested}. Next: pass one of {', '.join(matching)}")
    namespace, _, name = matching[0].partition("/")
    return namespace, name


def with_site_defaults(texts: Mapping[str, str]) -> Mapping[str, str]:
    """Return the run parameters, with each empty one set to this Cluster's default.

    The defaults come from the config file, and reach the pod in the parameter `siteValues`. They cannot be ordinary
    Argo template defaults, because Argo overrides those with the run's arguments even if they are empty.
    """
    if not texts.get("siteValues"):
        return texts
    try:
        values_by_cluster = read_site_values(texts["siteValues"])
    except ValueError as error:
        raise BadInput(
            f"siteValues: {texts['siteValues']!r} is not a YAML or JSON mapping of values by Cluster and parameter"
        ) from error

    cluster = f"{texts.get('clusterNamespace', 'default')}/{texts.get('clusterName')}"
    values = values_by_cluster.get(_ALL_CLUSTERS, {}) | values_by_cluster.get(cluster, {})
    defaults = {name: value for name, value in values.items() if not texts.get(name)}
    return {**texts, **defaults}


def validate_parameters(texts: Mapping[str, Any], model: type[Model], specs: tuple[ParameterSpec, ...]) -> Model:
    """Build the model from the values. Raise BadInput if one is invalid, or the template is of another release.

    The parameter `contract` is the version of the interface that the WorkflowTemplate expects of this image, which
    supports two: `CONTRACT` and the newer `ENFORCING_CONTRACT`.
    """
    contract = texts.get("contract", CONTRACT)
    if contract not in (CONTRACT, ENFORCING_CONTRACT):
        raise BadInput(
            f"the WorkflowTemplate uses contract {contract!r}, this image {ENFORCING_CONTRACT!r}: "
            "bring both to the same release (capi-rollout export, then sync)",
            Exit.CONTRACT,
        )

    unknown = sorted(set(texts) - {spec.name for spec in specs})
    if unknown:
        raise BadInput(
            f"the WorkflowTemplate sends {', '.join(unknown)}, which this image does not know: "
            "bring both to the same release (capi-rollout export, then sync)",
            Exit.CONTRACT,
        )
    try:
        return model.model_validate(texts)
    except ValidationError as error:
        raise BadInput("; ".join(_error_message(detail) for detail in error.errors())) from error


def _error_message(detail: Mapping[str, object]) -> str:
    """Format one pydantic error, as in `clusterName (--cluster-name): is required`."""
    location = detail["loc"]
    name = str(location[0]) if isinstance(location, tuple) and location else "parameters"
    spec = _SPEC_BY_NAME.get(name)
    label = f"{name} ({spec.flag})" if spec else name
    if detail["type"] == "missing":
        return f"{label}: is required"

    message = str(detail["msg"]).removeprefix("Value error, ")
    expected = message
    if spec and spec.choices:
        expected = f"must be one of {', '.join(spec.choices)}"

    actual = repr(detail.get("input"))
    if actual in message:  # the validator has quoted the value itself
        return f"{label}: {expected}"
    return f"{label}: {expected}, not {actual}"
