"""Find where a `storage` entry of rollout.yaml contradicts how machines are really removed. No I/O.

An entry states whether the disks are wiped or kept, and assumes that each machine is drained and leaves with a permit.
The providers, remediation or a MachineHealthCheck can make that untrue. The rules are the same for every system.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.shared.messages.remedies import Remedy, safe_remedy
from guards.shared.storage import Disks, StorageEntry
from guards.storage.profile import load_storage_profile


@dataclass(frozen=True, slots=True)
class DiskErasure:
    """What an infrastructure provider does to the data disks of a host that it releases."""

    disks: Disks
    text: str
    remedies: tuple[Remedy, ...] = ()  # how to make the provider keep the disks instead of wiping them, or the reverse


@dataclass(frozen=True, slots=True, kw_only=True)
class RemovalCircumstances:
    """How a machine with data can be removed."""

    disk_erasure: DiskErasure | None = None  # None for a provider of which nothing is known
    is_drained: bool = True
    remediation_may_delete: bool = False  # whether the run's remediation may delete the Machine, and not only reboot it
    machine_health_check_names: tuple[str, ...] = ()  # the MachineHealthChecks that may delete it without a permit


@dataclass(frozen=True, slots=True)
class Contradiction:
    """One way in which a `storage` entry does not match how a machine would be removed."""

    waiver_name: str  # the name by which it is waived
    text: str
    remedies: tuple[Remedy, ...] = ()
    holds_machine: bool = False  # whether it holds the machine; otherwise it is a warning


SIDERO_ERASURE = DiskErasure(Disks.WIPED, "Sidero erases every disk of a host")
CLEANING_FIELD = "automatedCleaningMode"
_DISABLE_CLEANING = safe_remedy(
    f"set {CLEANING_FIELD}: disabled in the Metal3MachineTemplates of the old and the new machines"
)


def metal3_erasure(modes: set[str]) -> DiskErasure:
    """Return what Metal3 does to the disks, given the cleaning modes that a machine and its host are known to have."""
    if modes == {"disabled"}:
        enable_cleaning = safe_remedy(f"set {CLEANING_FIELD}: metadata in the Metal3MachineTemplate")
        effect = "Metal3's cleaning is disabled, so a successor may find old data"
        return DiskErasure(Disks.KEPT, effect, (enable_cleaning,))
    if modes:  # the machine or its host enables the cleaning
        return DiskErasure(Disks.WIPED, "Metal3 cleans the disks of the host", (_DISABLE_CLEANING,))

    allow_reading = safe_remedy(
        "if the BareMetalHosts disable the cleaning, set preconditions.hosts: true, so that runs may read them"
    )
    assumption = f"Metal3 cleans the disks by default, and the host's {CLEANING_FIELD} is unknown"
    return DiskErasure(Disks.WIPED, assumption, (_DISABLE_CLEANING, allow_reading))


def find_contradictions(entry: StorageEntry, circumstances: RemovalCircumstances) -> Iterator[Contradiction]:
    """Yield each way in which the removal of one machine with data would contradict the entry."""
    erasure = circumstances.disk_erasure
    if erasure and erasure.disks is not entry.disks:
        text = f"the {entry.kind} entry has disks: {entry.disks}, but {erasure.text}"
        advice = f"set disks: {erasure.disks} in the {entry.kind} entry, and run `capi-rollout install`"
        correct_entry = safe_remedy(advice)
        # A wrong `kept` holds the machine, because it turns off rules that protect the data. `wiped` only warns: even
        # if nothing erases the old disks, it is correct when the successor gets another host.
        holds = entry.disks is Disks.KEPT
        yield Contradiction(
            waiver_name=f"{entry.kind}/{entry.disks}",
            text=text,
            remedies=(correct_entry, *erasure.remedies),
            holds_machine=holds,
        )

    if not circumstances.is_drained and (effect := load_storage_profile(entry).skipped_drain_message):
        text = f"the Talos provider removes a control-plane Node without a drain, so {effect}"
        yield Contradiction(f"{entry.kind}/drain", text)

    if circumstances.remediation_may_delete:
        text = "remediation may delete a Machine before its copies are recorded, and the storage step then fails"
        yield Contradiction("remediation", text, (safe_remedy("set parameters: {remediate: reboot}"),))

    for name in circumstances.machine_health_check_names:
        text = f"MachineHealthCheck {name} may delete a machine without a permit, even if it has the last copy"
        fix = safe_remedy(f"leave the machines with data out of the selector of MachineHealthCheck {name}")
        yield Contradiction(f"health-check/{name}", text, (fix,))
