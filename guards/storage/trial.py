"""The trial of a storage step, which shows before any machine is removed that the step's pod can work.

At the start of a rollout, a trial only loads the kubeconfig. In a drill, which tests the setup without replacing a
machine, it also verifies the permissions and lists what the real step would destroy on each Node.

The trial's pod has only the read-only kubeconfig, so it cannot change anything.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace

from guards.checks.outcome import UnusableCredential
from guards.checks.session import require_read_only
from guards.kube.api.client import Client
from guards.kube.errors import Forbidden, KubeError
from guards.shared.hooks import Phase
from guards.shared.storage import Disks, StorageEntry
from guards.shared.trials import NODES_INPUT
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.accounts import WorkloadClientFactory
from guards.storage.profile import load_storage_profile
from guards.storage.steps import Refused, StepContext, StorageSystem, load_storage_system

MAX_DRILL_NODES = 30
"""The number of Nodes that a drill reads. Each takes several requests."""


def run_storage_trial(
    entry: StorageEntry, phase: Phase, client_factory: WorkloadClientFactory, log: Callable[[str], None]
) -> str:
    """Run the trial. Return a report of what the step would destroy, or "" if there is nothing to report.

    Raise Refused if the trial fails. Only a drill passes Node names, and only then are requests sent: a rollout should
    wait for an unreachable workload cluster instead of failing its trial.
    """
    system = load_storage_system(entry)
    drill_nodes_csv = client_factory.hook_inputs.get(NODES_INPUT, "")
    is_drill = bool(drill_nodes_csv)
    with closing(client_factory.open_client(KUBECONFIGS_SECRET)) as reader:
        if not is_drill:  # loading the kubeconfig was the whole trial
            return ""

        try:
            require_read_only(reader, f"the kubeconfig in Secret {KUBECONFIGS_SECRET}")
            client_factory.require_permissions(
                reader, KUBECONFIGS_SECRET, load_storage_profile(entry).read_access_rules
            )
            if phase is not Phase.AFTER_MACHINE:  # no other phase destroys anything
                return ""
            context = StepContext(
                entry=entry,
                hook_values=client_factory.hook_inputs,
                reader=reader,
                get_write_client=_refuse_write_client,
                sleep=client_factory.sleep,
                log=log,
            )
            return "\n".join(describe_data_at_stake(context, system, drill_nodes_csv.split(",")))
        except (Forbidden, UnusableCredential) as error:
            raise client_factory.make_refusal(str(error)) from error
        except KubeError as error:
            raise Refused(str(error)) from error


def describe_data_at_stake(context: StepContext, system: StorageSystem, nodes: list[str]) -> Iterator[str]:
    """Yield a line for each Node on which the system keeps something."""
    destroys_data = context.entry.disks is Disks.WIPED and load_storage_profile(context.entry).needs_write_access
    verb = "destroy" if destroys_data else "destroy nothing, and wait for"

    # `system.record` only reads: it returns the identities of what the storage system keeps on one Node.
    data_by_node = {}
    for node in nodes[:MAX_DRILL_NODES]:
        hook_values = {**context.hook_values, "node": node}
        data_by_node[node] = system.record(replace(context, hook_values=hook_values))

    for node, stored_data in data_by_node.items():
        if stored_data:
            yield f"after {node} it would {verb} {system.describe(stored_data)}"
    if not any(data_by_node.values()):
        yield f"{context.entry.kind} keeps nothing on the {len(data_by_node)} Nodes that were read"
    if len(nodes) > MAX_DRILL_NODES:
        yield f"{len(nodes) - MAX_DRILL_NODES} more Nodes were not read"


def _refuse_write_client() -> Client:
    raise Refused("a trial may not change anything", final=True)
