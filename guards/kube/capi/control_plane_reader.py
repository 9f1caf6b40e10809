"""Read a Cluster's control plane, and detect its provider from the API version that is served.

The provider is remembered between polls to save requests, but it can be upgraded in the middle of a run.
"""

from dataclasses import dataclass

from guards.kube.capi import rows
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.capi.control_planes.served import request_first_served
from guards.kube.capi.listings import ObjectCache, read_api_version
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.provider import is_configured_kind
from guards.kube.errors import Forbidden, NotFound, Unauthenticated
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.shared.values import Reference


@dataclass
class ControlPlaneReader:
    """Reads the control plane, and remembers which provider serves it."""

    cluster: ManagementCluster
    cache: ObjectCache
    adapter: Adapter | None = None
    """The adapter for the control-plane provider that was last detected. The next poll tries it first.

    It is reset whenever a poll lists all objects again.
    """
    last_generation: int | None = None
    """The control plane's generation at the last poll."""

    def read(self, reference: Reference | None, parameters: Parameters) -> rows.ParsedPool | None:
        """Read the control plane at the first API version that is served, and remember that version's adapter.

        Return None if there is no control plane of a supported kind.
        """
        if not reference or not registry.adapters_for_kind(reference.kind):
            return None

        def read_with(adapter: Adapter) -> rows.ParsedPool | None:
            return self.cache.get_or_load(
                adapter.kind, lambda: self._get_control_plane(adapter, reference.name, parameters)
            )

        adapters = registry.adapters_for_kind(reference.kind)
        last_used_first = sorted(adapters, key=lambda adapter: adapter is not self.adapter)
        row = request_first_served(last_used_first, read_with)
        self.adapter = registry.adapter_for_version(row.kind, row.api_version) if row else None
        return row

    def forget_provider(self) -> None:
        """Make the next read try the newest API version first."""
        self.adapter = None

    def remember_generation(self, control_plane: rows.ParsedPool | None) -> None:
        """Keep the generation for `may_be_upgraded` to compare at the next poll."""
        self.last_generation = control_plane.generation if control_plane else None

    def may_be_upgraded(self, control_plane: rows.ParsedPool | None, machines: list[ParsedMachine]) -> bool:
        """Return whether the control-plane provider may have been upgraded to one that serves a newer API version.

        Reads at the old API version do not show the new fields, so two indirect signs are used: the control plane's
        generation has changed, or a Machine has the newer provider's pre-terminate hook.
        """
        if control_plane is None:
            return False
        preferred = registry.adapters_for_kind(control_plane.kind)[0]
        if self.adapter is None or self.adapter.provider == preferred.provider:
            return False

        hook = preferred.gate.hook if isinstance(preferred.gate, DeleteGate) else None
        has_newer_hook = any(
            row.control_plane_machine and hook in row.control_plane_machine.annotation_keys for row in machines
        )
        has_spec_changed = self.last_generation not in (None, control_plane.generation)
        return has_newer_hook or has_spec_changed

    def _get_control_plane(self, adapter: Adapter, name: str, parameters: Parameters) -> rows.ParsedPool | None:
        try:
            control_plane = self.cluster.get(adapter.kind, parameters.cluster_namespace, name)
        except NotFound:
            return None  # the rules report the missing control plane
        except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
            raise
        except Forbidden:
            if is_configured_kind(adapter.kind.name, parameters):
                raise
            return None  # the Role was exported for another provider, which the snapshot reports
        version = read_api_version(control_plane, registry.KINDS[adapter.kind.name])
        return rows.parse_control_plane(control_plane, version)
