"""The objects that one poll has read, before `assemble_snapshot` relates them to each other."""

from collections.abc import Mapping
from dataclasses import dataclass

from guards.core.model import ClusterFacts
from guards.kube.capi.control_planes.adapter import MachineEvent
from guards.kube.capi.fingerprints import Fingerprints
from guards.kube.capi.health_checks import ParsedHealthCheck
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.rows import ParsedPool
from guards.shared.values import Reference


@dataclass(frozen=True, slots=True)
class ParsedObjects:
    """The parsed Cluster API objects of one poll.

    `control_plane` is None if the Cluster has no control plane of a supported kind, or if the run covers only the
    workers.
    """

    cluster: ClusterFacts
    control_plane: ParsedPool | None
    deployments: tuple[ParsedPool, ...]
    machine_sets: tuple[ParsedPool, ...]
    machines: tuple[ParsedMachine, ...]
    talos_config_hashes: Mapping[str, Fingerprints]
    """The field hashes of each TalosConfig, by its name."""
    source_templates: Mapping[Reference, Reference | None]
    """The template that each infrastructure machine was cloned from, or None if it does not record one."""
    health_checks: tuple[ParsedHealthCheck, ...] = ()
    unknown_template_reasons: tuple[str, ...] = ()
    """The reasons why the templates of some control-plane machines cannot be determined."""
    machine_events: Mapping[str, MachineEvent] | None = None
    """The control-plane provider's Kubernetes Event about each Machine, by Machine name.

    None if Events cannot be read.
    """
