"""What rollout.yaml states about volumes: its `storage` entries, `volumes` declarations, checks and waivers."""

from dataclasses import dataclass
from typing import NamedTuple

from guards.parameters import Parameters
from guards.shared.check_specs import Check
from guards.shared.messages.rules import RuleId
from guards.shared.preconditions import Probe, is_waived
from guards.shared.storage import StorageEntry, VolumeDeclaration
from guards.storage.unguarded.drivers import system_name

UNGUARDED_RULE: RuleId = "unguarded-volume"
CLAIM_WAIVER_PREFIX = f"{UNGUARDED_RULE}/claim/"
"""The start of a waiver for single claims."""


class VolumeSelector(NamedTuple):
    """The volumes that a line of `volumes` applies to. A field that is None matches any value."""

    driver: str | None = None
    storage_class: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumePolicy:
    """What the config file states about the volumes of one cluster."""

    guards_local_volumes: bool = False  # whether the precondition for node-local volumes is on
    guards_all_volumes: bool = False  # whether every volume must be accounted for, so that each question holds the run
    storage_entries: tuple[StorageEntry, ...] = ()
    declarations: tuple[VolumeDeclaration, ...] = ()
    user_checks: tuple[Check, ...] = ()
    """The user's own checks. The checks of a `storage` entry are left out, as they cover only that system."""
    waivers: tuple[str, ...] = ()
    compares_workloads: bool = False  # whether runs compare a successor's workloads with the baseline

    @classmethod
    def from_parameters(cls, parameters: Parameters) -> VolumePolicy:
        # Only the checks that a `storage` entry adds have a slash in their name.
        return cls(
            guards_local_volumes=Probe.LOCAL_VOLUMES in parameters.preconditions.probes,
            guards_all_volumes=parameters.all_volumes,
            storage_entries=parameters.storage,
            declarations=parameters.volumes,
            user_checks=tuple(check for check in parameters.checks if "/" not in check.name),
            waivers=parameters.waive,
            compares_workloads=parameters.compares_workloads,
        )

    @property
    def cluster_check_names(self) -> list[str]:
        """The names of the checks that hold every pool."""
        return [check.name for check in self.user_checks if not check.pool]

    @property
    def declarations_by_selector(self) -> dict[VolumeSelector, VolumeDeclaration]:
        return {VolumeSelector(line.driver, line.storage_class): line for line in self.declarations}

    def has_storage_entry(self, system: str) -> bool:
        return any(system_name(entry.kind, entry.namespace) == system for entry in self.storage_entries)

    def waives_claim(self, claim: str) -> bool:
        """Return whether a waiver for single claims matches this claim.

        Other waivers are ignored, so that a pattern for drivers or classes, such as `c*`, cannot match `claim/...`.
        """
        claim_waivers = [waiver for waiver in self.waivers if waiver.startswith(CLAIM_WAIVER_PREFIX)]
        return is_waived(claim_waivers, UNGUARDED_RULE, f"claim/{claim}")
