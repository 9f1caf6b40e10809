"""The trial of a storage step, which shows before any machine is removed that the step's pod can work.

At the start of a run, a trial only loads the kubeconfig. In a drill, it also verifies the permissions, and lists what
the real step would destroy on each Node. Its pod has only the read-only kubeconfig, so it cannot change anything.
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
    entry: StorageEntry, phase: Phase, accounts: WorkloadClientFactory, log: Callable[[str], None]
) -> str:
    """Run the trial, and return what the step would destroy on the Nodes that a drill names. Raises Refused.

    A run names no Nodes, and its trial sends no request. Otherwise an unreachable workload cluster would fail the run,
    which should wait for it instead.
    """
    system = load_storage_system(entry)
    nodes = accounts.hook_inputs.get(NODES_INPUT, "")
    is_drill = bool(nodes)
    with closing(accounts.open_client(KUBECONFIGS_SECRET)) as reader:
        if not is_drill:  # loading the kubeconfig was the whole trial
            return ""

        try:
            require_read_only(reader, f"the kubeconfig in Secret {KUBECONFIGS_SECRET}")
            accounts.require_permissions(reader, KUBECONFIGS_SECRET, load_storage_profile(entry).read_access_rules)
            if phase is not Phase.AFTER_MACHINE:  # no other phase destroys anything
                return ""
            context = StepContext(
                entry=entry,
                hook_values=accounts.hook_inputs,
                reader=reader,
                get_write_client=_refuse_changes,
                sleep=accounts.sleep,
                log=log,
            )
            return "\n".join(describe_data_at_stake(context, system, nodes.split(",")))
        except (Forbidden, UnusableCredential) as error:
            raise accounts.make_refusal(str(error)) from error
        except KubeError as error:
            raise Refused(str(error)) from error


def describe_data_at_stake(context: StepContext, system: StorageSystem, nodes: list[str]) -> Iterator[str]:
    """Yield a line for each Node on which the system keeps something."""
    destroys = context.entry.disks is Disks.WIPED and load_storage_profile(context.entry).needs_write_access
    verb = "destroy" if destroys else "destroy nothing, and wait for"

    records = {}
    for node in nodes[:MAX_DRILL_NODES]:
        node_values = {**context.hook_values, "node": node}
        records[node] = system.record(replace(context, hook_values=node_values))

    for node, record in records.items():
        if record:
            yield f"after {node} it would {verb} {system.describe(record)}"
    if not any(records.values()):
        yield f"{context.entry.kind} keeps nothing on the {len(records)} Nodes that were read"
    if len(nodes) > MAX_DRILL_NODES:
        yield f"{len(nodes) - MAX_DRILL_NODES} more Nodes were not read"


def _refuse_changes() -> Client:
    raise Refused("a trial may not change anything", final=True)
