"""Word the title of a rehearsal, such as "a commit replaces homelab-cp (3), gpu (2, exempt)"."""

from collections.abc import Mapping, Sequence

from guards.shared.hooks import Phase, parse_hooks, select_hook_names
from guards.simulator.state import SIDEROLABS
from workflows.rehearse.blueprint import Blueprint, Pool
from workflows.rehearse.play import format_flags
from workflows.rehearse.run_parameters import merge_parameter_values
from workflows.rehearse.selection import FaultInjection


def describe_rehearsal(
    blueprint: Blueprint, pools: Sequence[Pool], injections: Sequence[FaultInjection], overrides: Mapping[str, str]
) -> str:
    """Return the title of the rehearsal: the changed pools, the faults, and what is assumed."""
    sizes = []
    control_plane_first = sorted(pools, key=lambda pool: pool is not blueprint.control_plane)
    for pool in control_plane_first:
        exemption = ", exempt" if pool.exempt else ""
        sizes.append(f"{pool.name} ({pool.replicas}{exemption})")

    summary = f"a commit replaces {', '.join(sizes)}"
    for fault, pool in injections:
        summary += f"; {fault.description} ({pool.name})"
    summary += _parameter_note(blueprint, injections, overrides)
    if overrides.get("enforce") != "false":
        summary += _describe_assumptions(blueprint)
    return summary


def _describe_assumptions(blueprint: Blueprint) -> str:
    """Return the clauses that name what a rehearsal in enforce mode leaves out."""
    text = ""
    if blueprint.hooks:
        names: list[str] = []
        for phase in Phase:
            names += select_hook_names(blueprint.hooks, phase, parse_hooks(blueprint.hooks))
        unique_names = ", ".join(dict.fromkeys(names))
        text += f"; assuming that the hooks succeed, without executing them ({unique_names})"
    if blueprint.checks:
        text += f"; assuming that the health checks pass at once ({', '.join(blueprint.checks)})"
    if blueprint.windows:
        text += f"; ignoring the maintenance windows ({blueprint.windows}), which `plan` checks"
    return text


def _parameter_note(blueprint: Blueprint, injections: Sequence[FaultInjection], overrides: Mapping[str, str]) -> str:
    """Return a note on the run parameters that the faults change, or "" if they change none."""
    without_faults = merge_parameter_values(blueprint, (), overrides)
    with_faults = merge_parameter_values(blueprint, injections, overrides)
    provider = with_faults.pop("controlPlaneProvider", None)  # `rehearse` has no flag for it
    changed_values = {name: value for name, value in with_faults.items() if without_faults.get(name) != value}
    changes = format_flags(changed_values)
    if provider != blueprint.control_plane_provider:
        changes.append(f"controlPlaneProvider {provider or SIDEROLABS}")
    return f"; simulated with {' '.join(changes)}" if changes else ""
