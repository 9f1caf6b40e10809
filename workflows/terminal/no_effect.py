"""Warnings about flags that a command accepts but cannot use, such as `--repair` in watch mode.

They are not errors, because a script may pass the same flags for every cluster.
"""

from collections.abc import Iterator, Mapping

from guards.parameters import USER_PARAMETER_SPECS, Parameters, Scope


def unused_flag_warnings(reason: str, **flags: object) -> list[str]:
    """Return a warning for each flag that has a value. `reason` completes "--flag has no effect"."""
    return [f"--{name.replace('_', '-')} has no effect {reason}" for name, value in flags.items() if value]


def passed_flags(arguments: Mapping[str, str]) -> dict[str, bool]:
    """Return whether each run parameter was passed, by its name in snake case."""
    return {spec.field_name: spec.name in arguments for spec in USER_PARAMETER_SPECS}


def unused_parameter_warnings(
    parameters: Parameters, arguments: Mapping[str, str], *, remediates: bool | None
) -> Iterator[str]:
    """Yield a warning for each of the `arguments` that the run's other parameters leave without effect.

    `remediates` says whether remediation is on. It is None if no config file describes the cluster. The cluster's
    mode is then unknown too, so the warnings that depend on either are left out.
    """
    is_passed = passed_flags(arguments)

    def warn_if_passed(reason: str, *fields: str) -> list[str]:
        return unused_flag_warnings(reason, **{field: is_passed[field] for field in fields})

    if not parameters.covers(Scope.WORKERS):
        yield from warn_if_passed("on how long a run of only the control plane may take", "workers_timeout")
    if not parameters.covers(Scope.CONTROL_PLANE):
        yield from warn_if_passed("on how long a run of only the workers may take", "control_plane_timeout")
        yield from warn_if_passed("on a run of only the workers", "allow_two_control_planes")

    if parameters.acknowledges:
        passed_no_acknowledge = arguments.get("acknowledge") == "false"
        yield from unused_flag_warnings("beside --repair or --machine", no_acknowledge=passed_no_acknowledge)
    if not parameters.repair_machines:
        yield from unused_flag_warnings("without a name", machine=is_passed["repair_machines"])

    if remediates is None:
        return
    if not parameters.enforce:
        yield from warn_if_passed("in watch mode", "repair_after", "repair")
        yield from unused_flag_warnings("in watch mode", machine=parameters.repair_machines)
    if not remediates:
        yield from warn_if_passed("while remediation is off", "remediate", "reboot_mode")
        if not parameters.reboot_freed:
            yield from warn_if_passed("without remediation or hosts.rebootFreed", "allow_talos_admin")
