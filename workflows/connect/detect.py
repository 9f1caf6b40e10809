"""Look for storage systems and volumes that the config file does not cover, and propose their entries.

For example, a cluster may run Rook although rollout.yaml has no `storage` entry for it. A system is recognized by the
objects of a kind that only it uses (`MARKER_KINDS`). The result is only advice: nothing is added to the file, because
only the user knows whether a replacement erases the data disks.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from guards.core.wording import join_truncated
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, NotServed
from guards.shared.storage import DEFAULT_NAMESPACES, Disks, StorageEntry, StorageKind
from guards.storage.profile import load_storage_profile
from guards.storage.unguarded.policy import VolumePolicy
from guards.storage.unguarded.reading import MARKER_KINDS, namespace_with_data
from workflows.connect.volumes import NEW_CONFIG_POLICY, VolumeQuestion, VolumeSurvey, survey_volumes

SERVICE = Kind("Service", "", "services", ("v1",))
DISKS_CHOICE_HINT = (
    "`wiped` if a replacement erases the data disks or leaves them behind, or `kept` if they return with their data"
)
MAX_CLAIMS_SHOWN = 5
_LINSTOR_CONTROLLER_LABEL = "app.kubernetes.io/component=linstor-controller"


@dataclass(frozen=True, slots=True)
class DetectedStorage:
    """The storage of a workload cluster that the config file does not cover."""

    proposed_entries: tuple[StorageEntry, ...] = ()
    """A proposed `storage` entry for each system that has none. Its `disks` is a placeholder for the user's choice."""
    local_volume_claims: tuple[str, ...] = ()
    """The claims with a node-local volume that no system looks after."""
    read_errors: tuple[str, ...] = ()
    """Why the result may be incomplete."""
    questions: tuple[VolumeQuestion, ...] = ()
    """The other volumes that the config file must account for, each with the lines that would do so."""

    def notes(self, *, held: bool) -> Iterator[str]:
        """Yield what to tell the user. `held` is whether `preconditions.localVolumes` applies."""
        for entry in self.proposed_entries:
            test_limits = load_storage_profile(entry).testing_caveat  # empty for a fully tested system
            caveat = f" ({test_limits.rstrip('.')})" if test_limits else ""
            yield (
                f"{entry.kind} is in use, but has no `storage` entry{caveat}. Next: add this one to the cluster, "
                f"choose {DISKS_CHOICE_HINT}, and run `connect`\n  {format_storage_entry(entry)}"
            )
        for question in self.questions:
            lines = [f"{question.message}. Next, one of:"]
            lines += [f"  {answer.text}" for answer in question.remedies]
            yield "\n".join(lines)
        if self.local_volume_claims:
            yield local_claims_note(self.local_volume_claims, held=held)
        for error in self.read_errors:
            yield f"its storage could not be detected: {error}"


def local_claims_note(claims: Sequence[str], *, held: bool) -> str:
    """Return the note on claims with node-local volumes. `held` is whether runs refuse to remove their machines."""
    if held:
        effect = "Runs hold their machines until you move the data or waive each claim"
    else:
        effect = "A replacement may erase them. Next: set preconditions.localVolumes: true"
    return f"these claims have node-local volumes: {join_truncated(claims, MAX_CLAIMS_SHOWN)}. {effect}"


def format_storage_entry(entry: StorageEntry) -> str:
    """Return the line for `storage`. It is invalid until the user chooses `disks`."""
    fields = [f"kind: {entry.kind}"]
    if entry.namespace != DEFAULT_NAMESPACES[entry.kind]:
        fields.append(f'namespace: "{entry.namespace}"')
    fields.append(f"disks: {'|'.join(Disks)}")
    return "- {" + ", ".join(fields) + "}"


def detect(client: Client, policy: VolumePolicy = NEW_CONFIG_POLICY, pools: Collection[str] = ()) -> DetectedStorage:
    """Find the storage that `policy` does not cover. A failed request only makes the result incomplete."""
    proposed: list[StorageEntry] = []
    volumes = VolumeSurvey()
    read_errors = []
    for kind in MARKER_KINDS:
        try:
            proposed += _missing_entries(kind, _namespaces_in_use(client, kind), policy.storage_entries)
        except KubeError as error:
            read_errors.append(str(error))

    try:
        volumes = survey_volumes(client, policy, pools)
    except KubeError as error:
        read_errors.append(str(error))

    return DetectedStorage(
        proposed_entries=tuple(proposed),
        local_volume_claims=volumes.local_volume_claims,
        read_errors=tuple(read_errors),
        questions=volumes.questions,
    )


def _missing_entries(kind: StorageKind, in_use: set[str], configured: Collection[StorageEntry]) -> list[StorageEntry]:
    """Propose an entry for each namespace in `in_use` that has none. An entry without a namespace covers them all."""
    covered = {entry.namespace for entry in configured if entry.kind is kind}
    if CLUSTER_WIDE in covered:
        return []

    uncovered = in_use - covered
    if not uncovered:
        return []

    # A system without a default namespace, such as CloudNativePG, gets one entry for all namespaces.
    if not covered and not DEFAULT_NAMESPACES[kind]:
        uncovered = {CLUSTER_WIDE}
    return [StorageEntry(kind, Disks.WIPED, namespace) for namespace in sorted(uncovered)]


def _namespaces_in_use(client: Client, kind: StorageKind) -> set[str]:
    try:
        if kind is StorageKind.LINSTOR:
            return _linstor_namespaces(client)
        namespaces = client.list(MARKER_KINDS[kind], CLUSTER_WIDE, ANY_LABELS, namespace_with_data)
    except NotServed:
        return set()
    # An object that only stands for an external Ceph holds no data here, and yields no namespace.
    return {namespace for namespace in namespaces if namespace}


def _linstor_namespaces(client: Client) -> set[str]:
    """Return the namespaces of LINSTOR's controller Service. Its satellite objects are cluster-scoped."""
    satellites = client.list(MARKER_KINDS[StorageKind.LINSTOR], CLUSTER_WIDE, ANY_LABELS, lambda _: None)
    if not satellites:
        return set()
    namespaces = client.list(SERVICE, CLUSTER_WIDE, _LINSTOR_CONTROLLER_LABEL, namespace_with_data)
    # An external controller has no Service. The entry then holds every machine, which is safer than no entry.
    return set(namespaces) or {DEFAULT_NAMESPACES[StorageKind.LINSTOR]}
