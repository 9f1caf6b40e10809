"""Report a range that installs or removes the gate of a cluster, or exempts a pool from it.

In git, a cluster has a gate if an active ValidatingAdmissionPolicyBinding refers to its RolloutPermit. A commit that
removes the binding touches no pool, but it releases any rollout that the gate is holding at that moment.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from guards.shared.located import SourceLocation
from guards.shared.naming import permit_name
from workflows.gitops.accounting.accounts import ChangeTracer
from workflows.gitops.accounting.model import Doubt
from workflows.gitops.changes.enforced import clusters_with_gate, locate_pool, read_list_parameter, read_run_parameters
from workflows.gitops.changes.model import ANY_CLUSTER
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import NO_PLACE, Severity, VerifyFinding, make_notice
from workflows.gitops.objects import Object
from workflows.gitops.rules.gate import bound_permit_name, explain_inactive_binding
from workflows.gitops.tree import Tree

RULE = "gate"
_PERMIT_NAME_PREFIX = permit_name("")


class _GateKey(NamedTuple):
    namespace: str
    cluster: str


def report_gate_changes(after: Tree, before: Tree, tracer: ChangeTracer) -> Iterator[VerifyFinding]:
    """Yield a notice for each new gate, and record each removed gate in `tracer` as a change of unknown effect.

    The removed gate may be holding outdated machines right now, which the files do not show.
    """
    # Gates are counted, because several management clusters can each have a cluster of the same name.
    new_gates = list(_active_gates(after))
    new_counts = Counter(gate for gate, _ in new_gates)
    old_gates = list(_active_gates(before))
    old_counts = Counter(gate for gate, _ in old_gates)

    for gate in new_counts - old_counts:
        yield make_notice(
            Severity.INFO,
            RULE,
            dict(new_gates)[gate][0].place(),
            f"This range installs the gate of {gate.cluster}",
            impact="It may be applied last, so it is not counted on for the changes of this range.",
        )

    for gate, parts in dict(old_gates).items():
        if new_counts[gate] < old_counts[gate]:
            binding = parts[0]
            doubt = Doubt(
                subject_name=f"the gate of {gate.cluster}",
                location=binding.place(),
                message="is removed by this range: machines that it holds are then replaced without permits",
                changed_files=frozenset(),
                cluster_key=ClusterKey(
                    destination=ANY_CLUSTER.destination, namespace=gate.namespace, cluster_name=gate.cluster
                ),
                is_always_reported=True,
            )
            tracer.add_doubt(doubt, parts)


def report_new_exemptions(after: Tree, before: Tree) -> Iterator[VerifyFinding]:
    """Warn of each pool that the range exempts from a gate that held it before."""
    for cluster in sorted(clusters_with_gate(before)):
        if not read_run_parameters(before, cluster):
            continue  # which pools were exempt is unknown
        old, new = (read_list_parameter(tree, cluster, "exempt") for tree in (before, after))
        yield from new_exemption_notices(cluster.cluster_name, old, new, locate_pool(after, cluster.cluster_name))


def new_exemption_notices(
    cluster_name: str, old: Collection[str], new: Iterable[str], place: SourceLocation = NO_PLACE
) -> Iterator[VerifyFinding]:
    """Warn of each pool that is among the `new` exempt pools, but not the `old` ones."""
    for pool in new:
        if pool not in old:
            yield make_notice(
                Severity.WARNING,
                RULE,
                place,
                f"{cluster_name}: {pool} becomes exempt from the gate",
                impact="Cluster API then replaces its machines without permits, checks or hooks, including any that "
                "the gate holds now.",
            )


def _active_gates(tree: Tree) -> Iterator[tuple[_GateKey, list[Object]]]:
    """Yield each gate in force with its parts: the binding, then the policy and the Namespace if the tree has them."""
    policies = {}
    namespaces = {}
    for _, manifest in tree.checked_objects:
        if manifest.kind == "ValidatingAdmissionPolicy":
            policies[manifest.name] = manifest
        elif manifest.kind == "Namespace":
            namespaces[manifest.name] = manifest

    for applier, binding in tree.checked_objects:
        permit = bound_permit_name(binding)
        if not permit or explain_inactive_binding(tree, applier, binding):
            continue

        namespace = binding.root.text("spec", "paramRef", "namespace")
        cluster = permit.removeprefix(_PERMIT_NAME_PREFIX)
        policy_name = binding.root.text("spec", "policyName")
        parts = [binding, policies.get(policy_name), namespaces.get(namespace)]
        yield _GateKey(namespace, cluster), [part for part in parts if part]
