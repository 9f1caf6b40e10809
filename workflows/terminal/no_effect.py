"""Warnings about flags that a command accepts but cannot use. They are no errors, because scripts may pass them."""

from collections.abc import Iterator, Mapping

from guards.parameters import ASKED, Parameters, Scope


def no_effect(reason: str, **flags: object) -> list[str]:
    """Return a warning for each flag that has a value. `reason` completes "--flag has no effect"."""
    return [f"--{name.replace('_', '-')} has no effect {reason}" for name, value in flags.items() if value]


def as_flags(arguments: Mapping[str, str]) -> dict[str, bool]:
    """Return the run parameters of a command line as the keywords of `no_effect`."""
    return {spec.field: spec.name in arguments for spec in ASKED}


def unused_parameters(
    parameters: Parameters, arguments: Mapping[str, str], *, remediates: bool | None
) -> Iterator[str]:
    """Yield a warning for each of the `arguments` that the run's other parameters leave without effect.

    `remediates` is None if no config file describes the cluster, so that its mode is unknown too.
    """
    passed = as_flags(arguments)

    def if_passed(reason: str, *fields: str) -> list[str]:
        return no_effect(reason, **{field: passed[field] for field in fields})

    if not parameters.covers(Scope.WORKERS):
        yield from if_passed("on how long a run of only the control plane may take", "workers_timeout")
    if not parameters.covers(Scope.CONTROL_PLANE):
        yield from if_passed("on how long a run of only the workers may take", "control_plane_timeout")
        yield from if_passed("on a run of only the workers", "allow_two_control_planes")
    if parameters.acknowledges:
        yield from no_effect("beside --repair or --machine", no_acknowledge=arguments.get("acknowledge") == "false")
    if not parameters.repair_machines:
        yield from no_effect("without a name", machine=passed["repair_machines"])
    if remediates is None:
        return
    if not parameters.enforce:
        yield from if_passed("in watch mode", "repair_after", "repair")
        yield from no_effect("in watch mode", machine=parameters.repair_machines)
    if not remediates:
        yield from if_passed("while remediation is off", "remediate", "reboot_mode")
        if not parameters.reboot_freed:
            yield from if_passed("without remediation or hosts.rebootFreed", "allow_talos_admin")
