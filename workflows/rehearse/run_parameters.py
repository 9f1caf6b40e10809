"""Work out a simulated run's parameters from the cluster, the injected faults and the user's flags."""

from collections.abc import Mapping, Sequence
from datetime import timedelta

from guards.parameters import DEFAULT_REMEDIATIONS
from guards.shared.check_specs import encode_checks
from guards.simulator.rehearsals.fault import first_successor_name
from workflows.rehearse.blueprint import Blueprint
from workflows.rehearse.selection import FaultInjection
from workflows.rehearse.surroundings import simulated_check


def merge_parameter_values(
    blueprint: Blueprint, injections: Sequence[FaultInjection], overrides: Mapping[str, str]
) -> dict[str, str]:
    """Return the parameters of the simulated run.

    They start as the cluster's own parameters. Parameters that the injected faults need override those, and the user's
    `overrides` come last.
    """
    values = _cluster_parameters(blueprint)
    for fault, pool in injections:
        is_remediation_off = values.get("maxRemediations", "0") == "0"
        if fault.allows_remediation and is_remediation_off:
            values["maxRemediations"] = DEFAULT_REMEDIATIONS
        successor = first_successor_name(pool.name, pool.replicas)
        for name, template in fault.parameters.items():
            values[name] = template.format(newcomer=successor)
    return values | dict(overrides)


def _cluster_parameters(blueprint: Blueprint) -> dict[str, str]:
    """Return the blueprint's settings as run parameters."""
    values = {"clusterName": blueprint.cluster, "clusterNamespace": blueprint.namespace, **blueprint.parameters}
    values |= {
        "enforce": "true" if blueprint.enforce else "false",
        "workerOrder": ",".join(pool.name for pool in blueprint.workers),
    }
    if blueprint.control_plane_provider:
        values["controlPlaneProvider"] = blueprint.control_plane_provider
    if blueprint.canary:
        values["canary"] = blueprint.canary
    if blueprint.exempt:
        values["exempt"] = blueprint.exempt

    stable_for = blueprint.stable_for or {}
    check_names = blueprint.checks or ()
    checks = [simulated_check(name, stable_for.get(name, timedelta(0))) for name in check_names]
    values["checks"] = encode_checks(checks)
    values["hooks"] = blueprint.hooks or ""
    values.pop("requiredConditions", None)  # the controllers that set them are not simulated
    return values
