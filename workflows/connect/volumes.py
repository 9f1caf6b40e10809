"""Find the storage of a workload cluster that the config file does not cover, and propose its entries.

For example, a cluster may run Rook although rollout.yaml has no `storage` entry for it. A system is recognized by the
objects of a kind that only it uses (`MARKER_KINDS`). The result is only advice: nothing is added to the file, because
only the user knows whether a replacement erases the data disks.

Before a run removes a machine, it must know what protects the data on each volume. Where rollout.yaml does not say, the
run reports a *question*, whose *answers* are lines to add to that file. For example, the question about the volumes
of an unknown CSI driver can be answered with `{driver: NAME, data: external}`. `survey_volumes` finds those questions
in advance, as if every machine were to be replaced.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from guards.checks.linstor.kubernetes_objects import list_satellites
from guards.flags import read_parameters
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE, Kind
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, NotServed
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.messages.remedies import Remedy
from guards.shared.preconditions import is_waived
from guards.shared.storage import DEFAULT_NAMESPACES, Disks, StorageEntry, StorageKind
from guards.storage.copies import NodeHold, copies_of
from guards.storage.profile import load_storage_profile
from guards.storage.snapshots import WAIVER_PREFIX
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import holds_rollout
from guards.storage.unguarded.host_paths import HostPathInventory
from guards.storage.unguarded.policy import UNGUARDED_RULE, VolumePolicy
from guards.storage.unguarded.reading import MARKER_KINDS, namespace_with_data, read_host_paths, read_inventory
from workflows.site import Cluster, Site

_SERVICE = Kind("Service", "", "services", ("v1",))
_DISKS_CHOICE_HINT = (
    "`wiped` if a replacement erases the data disks or leaves them behind, or `kept` if they return with their data"
)
_LINSTOR_CONTROLLER_LABEL = "app.kubernetes.io/component=linstor-controller"

_NEW_CONFIG_POLICY = VolumePolicy(guards_local_volumes=True, guards_all_volumes=True)
"""The policy for a cluster that has no config file yet: every volume must be accounted for."""
_VOLUME_PARAMETERS = ("preconditions", "allVolumes", "storage", "volumes", "checks", "waive")


@dataclass(frozen=True, slots=True)
class VolumeQuestion:
    """Volumes that the config file does not account for, and the lines that would."""

    message: str
    remedies: tuple[Remedy, ...]
    blocks_runs: bool  # whether runs wait until the config file has an answer


@dataclass(frozen=True, slots=True)
class DetectedStorage:
    """The storage of a workload cluster that the config file does not cover."""

    proposed_entries: tuple[StorageEntry, ...] = ()
    """A proposed `storage` entry for each system that has none. Its `disks` is a placeholder for the user's choice."""
    machine_holds: tuple[NodeHold, ...] = ()  # as in `VolumeSurvey`
    read_errors: tuple[str, ...] = ()  # why the result may be incomplete
    questions: tuple[VolumeQuestion, ...] = ()  # the other volumes that the config file must account for

    def notes(self, *, held: bool) -> Iterator[str]:
        """Yield what to tell the user. `held` is whether `preconditions.localVolumes` applies."""
        for entry in self.proposed_entries:
            test_limits = load_storage_profile(entry).testing_caveat  # empty for a fully tested system
            caveat = f" ({test_limits.rstrip('.')})" if test_limits else ""
            yield (
                f"{entry.kind} is in use, but has no `storage` entry{caveat}. Next: add this one to the cluster, "
                f"choose {_DISKS_CHOICE_HINT}, and run `connect`\n  {format_storage_entry(entry)}"
            )
        for question in self.questions:
            lines = [f"{question.message}. Next, one of:"]
            lines += [f"  {answer.text}" for answer in question.remedies]
            yield "\n".join(lines)
        if self.machine_holds:
            yield machine_holds_note(self.machine_holds, held=held)
        for error in self.read_errors:
            yield f"its storage could not be detected: {error}"


def machine_holds_note(holds: Sequence[NodeHold], *, held: bool) -> str:
    """Return the note on data that a wipe would lose. `held` is whether runs refuse to remove its machines."""
    if held:
        effect = "Runs hold its machines until you move it, or accept its loss with these lines in preconditions.waive"
    else:
        effect = "A replacement may erase it. Next: remove preconditions.localVolumes: false, and move or waive it"
    lines = [f"  - {hold.rule}/{hold.waiver_name}  # {hold.text}" for hold in holds]
    return "\n".join([f"some data may exist only on its Node. {effect}:", *lines])


def format_storage_entry(entry: StorageEntry) -> str:
    """Return the line for `storage`. It is invalid until the user chooses `disks`."""
    fields = [f"kind: {entry.kind}"]
    if entry.namespace != DEFAULT_NAMESPACES[entry.kind]:
        fields.append(f'namespace: "{entry.namespace}"')
    fields.append(f"disks: {'|'.join(Disks)}")
    return "- {" + ", ".join(fields) + "}"


def detect(client: Client, policy: VolumePolicy = _NEW_CONFIG_POLICY, pools: Collection[str] = ()) -> DetectedStorage:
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
        machine_holds=volumes.machine_holds,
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
    namespaces = client.list(_SERVICE, CLUSTER_WIDE, _LINSTOR_CONTROLLER_LABEL, namespace_with_data)
    # An external controller has no Service. The entry then holds every machine, which is safer than no entry.
    return set(namespaces) or {DEFAULT_NAMESPACES[StorageKind.LINSTOR]}


@dataclass(frozen=True, slots=True)
class VolumeSurvey:
    """The volumes of one cluster that need the operator's attention."""

    questions: tuple[VolumeQuestion, ...] = ()
    machine_holds: tuple[NodeHold, ...] = ()
    """The data that holds only its own machines, once for each waiver: local volumes, `hostPath`s and snapshots."""


def volume_policy(site: Site, cluster: Cluster) -> VolumePolicy:
    """Return the cluster's volume policy. It comes from the exported parameters, so that it equals that of a run."""
    values = {"clusterName": cluster.name}
    for name, value in site.own_parameters(cluster).items():
        if name in _VOLUME_PARAMETERS:
            values[name] = value
    return VolumePolicy.from_parameters(read_parameters(values))


def list_pool_keys(cluster: Cluster) -> list[str]:
    """Return the keys of the pools. If the config file lists no workers, one key stands for all of them."""
    workers = [pool_key(Scope.WORKERS, pool.name) for pool in cluster.workers]
    if not workers:
        return [Scope.CONTROL_PLANE, Scope.WORKERS]
    return [Scope.CONTROL_PLANE, *workers]


def survey_volumes(workload: Client, policy: VolumePolicy, pools: Collection[str]) -> VolumeSurvey:
    """Return the volumes that the config file neither accounts for nor waives. Raises KubeError."""
    host_paths = read_host_paths(workload)
    inventory = read_inventory(workload, policy, mounts=host_paths.claim_mounts)
    unguarded = inventory.find_unguarded(policy)
    if unguarded.local_volumes and policy.storage_entries:
        # A configured storage system may replicate the data of some node-local volumes.
        covered: frozenset[str] = frozenset()
        for entry in policy.storage_entries:
            covered |= copies_of(entry, workload).covered_claim_names
        unguarded = inventory.find_unguarded(policy, covered)

    questions = []
    for question in unguarded.questions:
        if is_waived(policy.waivers, UNGUARDED_RULE, question.waiver_name):
            continue
        blocks_runs = holds_rollout(question, policy, pools)
        effect = "Runs wait before the first machine" if blocks_runs else "Runs do not wait for that"
        if not policy.guards_local_volumes:
            effect += " until you set preconditions.allVolumes: true"
        text = f"{advice.describe_question(question)}. {effect} [{UNGUARDED_RULE}]"
        answers = advice.question_remedies(question, policy)
        questions.append(VolumeQuestion(text, answers, blocks_runs))

    holds = _host_path_holds(host_paths, policy) + _read_snapshot_holds(workload, policy)
    # A node-local volume that a question already covers is not reported a second time.
    for bound in unguarded.local_volumes_outside(unguarded.questions, policy):
        node_name = min(bound.node_names)
        holds.append(
            NodeHold(node_name, bound.key, advice.describe_local_volume(bound, node_name), rule="local-volume")
        )

    by_waiver: dict[str, NodeHold] = {}
    for hold in holds:
        if not is_waived(policy.waivers, hold.rule, hold.waiver_name):
            by_waiver.setdefault(f"{hold.rule}/{hold.waiver_name}", hold)
    return VolumeSurvey(tuple(questions), tuple(by_waiver.values()))


def _host_path_holds(inventory: HostPathInventory, policy: VolumePolicy) -> list[NodeHold]:
    node_names = {access.node.name for access in inventory.nodes}
    on_nodes = [data for data in inventory.locate() if data.node_name in node_names]
    return [advice.host_path_hold(data) for data in on_nodes if not data.is_accounted_for(policy)]


def _read_snapshot_holds(workload: Client, policy: VolumePolicy) -> list[NodeHold]:
    holds: list[NodeHold] = []
    for entry in policy.storage_entries:
        with suppress(NotServed):  # the system is not installed yet
            if entry.disks is Disks.WIPED and _misses_snapshots(workload, entry.kind):
                holds += copies_of(entry, workload).node_holds
    return [hold for hold in holds if hold.waiver_name.startswith(WAIVER_PREFIX)]


def _misses_snapshots(workload: Client, kind: StorageKind) -> bool:
    """Return whether the system itself does not report its snapshots to a run."""
    if kind is StorageKind.LINSTOR:
        return any(satellite.uses_api_tls for satellite in list_satellites(workload).values())
    return kind is StorageKind.CLOUDNATIVEPG
