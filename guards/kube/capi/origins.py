"""Read the infrastructure template and the bootstrap config that each control-plane machine was made from.

The Talos provider replaces a machine if either differs from what the control plane now specifies.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from guards.kube.access import Kind
from guards.kube.capi import rows
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.fingerprints import Fingerprints
from guards.kube.capi.infrastructure import InfrastructureReader
from guards.kube.capi.listings import ObjectCache
from guards.kube.capi.machines import ParsedMachine
from guards.kube.errors import NotServed
from guards.shared.values import Reference


@dataclass(frozen=True, slots=True)
class MachineOrigins:
    """What the control-plane machines were made from."""

    source_templates: Mapping[Reference, Reference | None] = field(default_factory=dict)
    """The template that each infrastructure machine was cloned from, or None if it does not record one."""
    config_hashes: Mapping[str, Fingerprints] = field(default_factory=dict)
    """The field hashes of each TalosConfig, by its name."""
    unknown_reasons: tuple[str, ...] = ()
    """Why some templates or configs could not be read."""


def read_origins(
    reader: InfrastructureReader, adapter: Adapter, control_plane: rows.ParsedPool, machines: list[ParsedMachine]
) -> MachineOrigins:
    """Return the origins of the control-plane machines that are not being deleted, if the adapter needs them."""
    if not adapter.compares_origins:
        return MachineOrigins()

    members = [machine for machine in machines if machine.is_control_plane and machine.deleting_since is None]

    # The reference without a name checks that the kind of future machines can be read too.
    template = control_plane.control_plane_state.infrastructure
    future_machine = replace(template, kind=template.kind.removesuffix("Template"), name="")
    references = [member.infrastructure_ref for member in members]
    source_templates, unknown_reasons = reader.find_source_templates([future_machine, *references])

    try:
        config_hashes = _read_config_hashes(reader.cache, adapter.bootstrap, members)
    except NotServed as error:
        oldest_adapter = registry.adapters_for_kind(adapter.kind.name)[-1]
        if adapter is oldest_adapter:
            raise
        # Do not fall back to the older API version: it lacks fields, so the configs could not be compared.
        reason = f"the bootstrap provider is older than the control-plane provider; upgrade it too ({error})"
        return MachineOrigins(source_templates, unknown_reasons=(*unknown_reasons, reason))
    return MachineOrigins(source_templates, config_hashes, unknown_reasons)


def _read_config_hashes(cache: ObjectCache, kind: Kind, machines: list[ParsedMachine]) -> dict[str, Fingerprints]:
    names = [machine.bootstrap_config_name for machine in machines if machine.bootstrap_config_name]
    # The cache asks for each object's name and its key in the result. A config's key is its name.
    return cache.list_or_fetch(kind, rows.parse_talos_config, {name: name for name in names})
