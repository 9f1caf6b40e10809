"""Parse the command line of a step: `python -m guards VERB [PARAMETERS.json] [--flag …]`.

A flag overrides the parameter file, which overrides the environment.

The parameters of a Workflow also arrive as text, and are validated here in the same way.
Throughout, `texts` holds the unparsed values by name, such as `{"clusterName": "homelab", "pollInterval": "30s"}`.
"""

import argparse
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

from pydantic import BaseModel, ValidationError

from guards.exits import Exit
from guards.parameters import CONTRACT, KNOBS, USER_PARAMETER_SPECS, Parameters
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.messages.text import did_you_mean, short_repr
from guards.shared.parameter_specs import ParameterSpec
from guards.shared.site_values import read_site_values
from guards.subcommand_parameters import (
    BACKSTOP_SPECS,
    ROUND_SPECS,
    SUBMIT_SPECS,
    VERDICT_SPECS,
    BackstopParameters,
    RoundParameters,
    SubmitParameters,
    VerdictParameters,
)

_ALL_CLUSTERS = ""
"""The key under which `read_site_values` returns the defaults of all clusters."""
_BACKSTOP_ONLY_SPECS = [spec for spec in BACKSTOP_SPECS if spec.field_name not in Parameters.model_fields]
FLAG_SPECS = (*KNOBS, *_BACKSTOP_ONLY_SPECS)
"""Every flag: the parameters of a run (`KNOBS`), and those of `backstop`, the periodic search for missed runs."""
_SPEC_BY_NAME = {spec.name: spec for spec in FLAG_SPECS}

_ALIGN_VERSIONS = f"to bring both to the same release, set `image` in rollout.yaml, then {INSTALL_HINT}"


VERBS = {
    "preflight": "check whether the cluster can be rolled out safely",
    "control-plane": "supervise the control plane until every machine is up to date and stable",
    "workers": "supervise the MachineDeployments until every machine is up to date and stable",
    "wait": "watch the cluster while a run waits for a window, a check or an approval",
    "round": "stand for one stage of a replacement in Argo's graph (takes only a parameter file)",
    "conclude": "close the gate, and output the call of the afterRollout hooks",
    "drill": "evaluate the preconditions and checks once, and send a test notification",
    "verdict": "wait for the trials of the hooks, and print their result (takes only a parameter file)",
    "submit": "start a run from another Workflow, and wait for it (takes only a parameter file)",
    "report": "print the result of a Workflow and exit with its code",
    "backstop": "start the runs of lost events, continue rollouts, and announce what waits (takes no flag of a run)",
}

StepParameters = Parameters | BackstopParameters | RoundParameters | SubmitParameters | VerdictParameters

EXAMPLES = """examples:
  python -m guards preflight --cluster-name homelab
  python -m guards workers --cluster-name homelab --scope workers --poll-interval 10s
  CAPI_ROLLOUT_CLUSTER_NAME=homelab python -m guards control-plane --context mgmt
  python -m guards backstop --namespaces default,lab --workflow-namespace argo
"""


@dataclass(frozen=True, slots=True)
class Command:
    """A parsed command line: the verb, its parameters, and the kubeconfig and context (None for kubectl's defaults)."""

    subcommand: str
    parameters: StepParameters
    kubeconfig: str | None
    context: str | None


def read_command(argv: list[str], environment: Mapping[str, str]) -> Command:
    """Parse the command line, parameter file and environment. Raise BadInput, or SystemExit(0) for --help."""
    arguments = vars(_parser().parse_args(argv))
    return Command(
        subcommand=arguments["verb"],
        parameters=_read_step_parameters(arguments, environment),
        kubeconfig=arguments["kubeconfig"],
        context=arguments["context"],
    )


def _read_step_parameters(arguments: Mapping[str, Any], environment: Mapping[str, str]) -> StepParameters:
    match arguments["verb"]:
        case "submit":
            return read_submit_parameters(_file_values(arguments))
        case "verdict":
            return _validate_parameters(_file_values(arguments), VerdictParameters, VERDICT_SPECS)
        case "round":
            return _validate_parameters(_file_values(arguments), RoundParameters, ROUND_SPECS)
        case "backstop":
            values = _all_values(arguments, environment, BACKSTOP_SPECS)
            return _validate_parameters(values, BackstopParameters, BACKSTOP_SPECS)
        case _:
            return read_parameters(_all_values(arguments, environment, KNOBS))


def _all_values(
    arguments: Mapping[str, Any], environment: Mapping[str, str], specs: tuple[ParameterSpec, ...]
) -> dict[str, str]:
    """Merge the environment, the file and the flags. Raise BadInput for a flag of another verb."""
    allowed = {spec.field_name for spec in specs}
    passed = [spec for spec in FLAG_SPECS if arguments[spec.field_name] is not None]
    foreign = ", ".join(spec.flag for spec in passed if spec.field_name not in allowed)
    if foreign:
        raise BadInput(f"{foreign}: not a flag of {arguments['verb']}; python -m guards --help lists verbs and flags")

    from_environment = {spec.name: environment[spec.env] for spec in specs if spec.env in environment}
    from_flags = {spec.name: arguments[spec.field_name] for spec in passed}
    return from_environment | _file_values(arguments) | from_flags


def _file_values(arguments: Mapping[str, Any]) -> dict[str, str]:
    return _read_parameter_file(Path(arguments["file"])) if arguments["file"] else {}


def _read_parameter_file(path: Path) -> dict[str, str]:
    """Read the parameter file of an Argo script step: `[{"name": "clusterName", "value": "homelab"}, …]`."""
    try:
        rows = json.loads(path.read_text(encoding="utf-8"))
    except OSError as error:
        raise BadInput(f"parameter file {path}: {error.strerror}") from error
    except ValueError as error:
        raise BadInput(f"parameter file {path}: is not JSON ({error})") from error

    if not isinstance(rows, list) or not all(_is_parameter(row) for row in rows):
        raise BadInput(f'parameter file {path}: expected [{{"name": "clusterName", "value": "homelab"}}, …]')
    texts = {row["name"]: row["value"] for row in rows}
    if len(texts) != len(rows):
        raise BadInput(f"parameter file {path}: a name occurs twice")
    return texts


def _is_parameter(row: object) -> bool:
    return isinstance(row, dict) and isinstance(row.get("name"), str) and isinstance(row.get("value"), str)


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise BadInput(f"{message}; python -m guards --help lists verbs and flags")


def _parser() -> argparse.ArgumentParser:
    verbs = "".join(f"  {verb:<14} {summary}\n" for verb, summary in VERBS.items())
    parser = _Parser(
        prog="python -m guards",
        description="Run one step of the rollout workflow. Outside a Workflow, only `backstop` writes to the cluster.",
        epilog=f"verbs:\n{verbs}\n{EXAMPLES}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("verb", choices=list(VERBS), metavar="VERB")
    parser.add_argument("file", nargs="?", metavar="PARAMETERS.json", help="parameter file in Argo's format")
    parser.add_argument("--kubeconfig", help="management cluster (default: in-cluster, $KUBECONFIG, ~/.kube/config)")
    parser.add_argument("--context", help="kubeconfig context")

    for spec in FLAG_SPECS:
        default = "required" if spec.default is None else f"default {spec.default or 'empty'}"
        # --help shows `--scope {all,control-plane,workers}`, or the flag's last word: `--poll-interval INTERVAL`.
        metavar = f"{{{','.join(spec.choices)}}}" if spec.choices else spec.field_name.rsplit("_", 1)[-1].upper()
        parser.add_argument(
            spec.flag, dest=spec.field_name, metavar=metavar, help=f"{spec.help} ({default}; {spec.env})"
        )
    return parser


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
    return _validate_parameters(with_site_defaults(texts), Parameters, KNOBS)


def read_submit_parameters(texts: Mapping[str, str]) -> SubmitParameters:
    """Parse the inputs of the `submit` step, with which a user's own Workflow starts a run. Raise BadInput."""
    run_arguments = _read_run_arguments(texts)
    run_input_names = {"cluster", "clusters", "unorderedClusters", *(spec.name for spec in USER_PARAMETER_SPECS)}
    step_inputs = {name: value for name, value in texts.items() if name not in run_input_names}
    return _validate_parameters({**step_inputs, "arguments": run_arguments}, SubmitParameters, SUBMIT_SPECS)


def _read_run_arguments(texts: Mapping[str, str]) -> dict[str, str]:
    """Return the arguments of the run to submit. Empty inputs are left out, so that they keep their defaults.

    The input `cluster` selects one of the config file's clusters, which the input `clusters` lists. The input
    `unorderedClusters` lists those that can roll out ahead of the step.
    """
    known_clusters = texts.get("clusters", "").split(",")
    namespace, name = find_cluster(texts.get("cluster", ""), known_clusters)
    if f"{namespace}/{name}" in texts.get("unorderedClusters", "").split(","):
        raise BadInput(
            f"cluster {namespace}/{name} has a trigger or is in watch mode, so a change can roll out ahead of this "
            "step. Next: enforce it with trigger: false, run capi-rollout install, and build this Workflow again"
        )
    refuse_replacement_in_a_step(texts)
    arguments = {"clusterName": name, "clusterNamespace": namespace}
    for spec in USER_PARAMETER_SPECS:
        if value := texts.get(spec.name):
            arguments.setdefault(spec.name, value)
    pools = read_parameters(arguments).pools  # this validates all arguments
    if "pools" in arguments:
        if not pools:
            raise BadInput("pools has no name. Next: name a pool, or skip this step with `when`")
        arguments["pools"] = ",".join(pools)
    return arguments


def refuse_replacement_in_a_step(texts: Mapping[str, str]) -> None:
    """Raise BadInput if a step of a user's Workflow is to replace one machine."""
    if texts.get("replaceMachine"):
        raise BadInput(
            "a step cannot take replaceMachine, because no pod may delete a Machine. "
            "Next: call submit() with it, or capi-rollout submit --replace"
        )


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


def _validate_parameters[Model: BaseModel](
    texts: Mapping[str, Any], model: type[Model], specs: tuple[ParameterSpec, ...]
) -> Model:
    """Build the model from the values. Raise BadInput if one is invalid, or the template is of another release.

    The parameter `contract` is the version of the interface that the WorkflowTemplate expects of this image.
    """
    contract = texts.get("contract", CONTRACT)
    if contract != CONTRACT:
        raise BadInput(
            f"the WorkflowTemplate uses contract {contract!r}, this image {CONTRACT!r}: {_ALIGN_VERSIONS}",
            Exit.CONTRACT,
        )

    unknown = sorted(set(texts) - {spec.name for spec in specs})
    if unknown:
        raise BadInput(
            f"the WorkflowTemplate sends {', '.join(unknown)}, which this image does not know: {_ALIGN_VERSIONS}",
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
    if spec and spec.choices and detail.get("input") not in spec.choices:
        expected = f"must be one of {', '.join(spec.choices)}"

    actual = repr(detail.get("input"))
    if actual in message:  # the validator has quoted the value itself
        return f"{label}: {expected}"
    return f"{label}: {expected}, not {actual}"
