"""Parse the command line of a step: `python -m guards VERB [PARAMETERS.json] [--flag …]`.

A flag overrides the parameter file, which overrides the environment. `guards.flags` validates the merged values.
"""

import argparse
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

from guards.flags import FLAG_SPECS, BadInput, read_parameters, read_submit_parameters, validate_parameters
from guards.parameters import KNOBS, Parameters
from guards.shared.parameter_specs import ParameterSpec
from guards.subcommand_parameters import (
    BACKSTOP_SPECS,
    ROUND_SPECS,
    VERDICT_SPECS,
    BackstopParameters,
    RoundParameters,
    SubmitParameters,
    VerdictParameters,
)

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
            return validate_parameters(_file_values(arguments), VerdictParameters, VERDICT_SPECS)
        case "round":
            return validate_parameters(_file_values(arguments), RoundParameters, ROUND_SPECS)
        case "backstop":
            values = _all_values(arguments, environment, BACKSTOP_SPECS)
            return validate_parameters(values, BackstopParameters, BACKSTOP_SPECS)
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
    return read_parameter_file(Path(arguments["file"])) if arguments["file"] else {}


def read_parameter_file(path: Path) -> dict[str, str]:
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
