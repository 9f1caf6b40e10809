"""Find the volumes of a workload cluster that the config file does not account for.

Before a run removes a machine, it must know what protects the data on each volume. Where rollout.yaml does not say, the
run reports a *question*, whose *answers* are lines to add to that file. For example, the question about the volumes
of an unknown CSI driver can be answered with `{driver: NAME, data: external}`. This module finds those questions in
advance, as if every machine were to be replaced.
"""

from collections.abc import Collection
from dataclasses import dataclass

from guards.flags import read_parameters
from guards.kube.api.client import Client
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.preconditions import is_waived
from guards.shared.remedies import Remedy
from guards.storage.copies import copies_of
from guards.storage.unguarded import advice
from guards.storage.unguarded.decision import holds_rollout
from guards.storage.unguarded.policy import UNGUARDED_RULE, VolumePolicy
from guards.storage.unguarded.reading import read_inventory
from workflows.site import Cluster, Site

NEW_CONFIG_POLICY = VolumePolicy(guards_local_volumes=True, guards_all_volumes=True)
"""The policy for a cluster that has no config file yet: every volume must be accounted for."""
_VOLUME_PARAMETERS = ("preconditions", "allVolumes", "storage", "volumes", "checks", "waive")


@dataclass(frozen=True, slots=True)
class VolumeQuestion:
    """Volumes that the config file does not account for, and the lines that would."""

    message: str
    remedies: tuple[Remedy, ...]
    blocks_runs: bool
    """Whether runs wait until the config file has an answer."""


@dataclass(frozen=True, slots=True)
class VolumeSurvey:
    """The volumes of one cluster that need the operator's attention."""

    questions: tuple[VolumeQuestion, ...] = ()
    local_volume_claims: tuple[str, ...] = ()
    """The other claims with a node-local volume. Such a claim blocks the removal of only the machine that it is on."""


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
    inventory = read_inventory(workload, policy)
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

    # A node-local volume that a question already covers is not reported a second time.
    other_local_volumes = unguarded.local_volumes_outside(unguarded.questions, policy)
    claims = [local.key for local in other_local_volumes]
    unwaived = [claim for claim in claims if not is_waived(policy.waivers, "local-volume", claim)]
    return VolumeSurvey(tuple(questions), tuple(unwaived))
