"""The storage step before a machine is removed: record what is stored on it, and prepare the storage system.

The record, such as a list of Ceph OSDs, is returned in a `Receipt`. The run passes that to the step after the machine.
"""

from guards.storage.executor import StorageExecutor
from guards.storage.node_state import read_node_state
from guards.storage.receipt import VERSION, Receipt, read_other_receipts, receipt_owner
from guards.storage.rules import NodeState
from guards.storage.steps import StepContext, StorageSystem


def run_before_machine(executor: StorageExecutor, deadline: float) -> str:
    """Record and prepare, and return the receipt as text. Raises Refused."""
    context = executor.context
    receipt = executor.retry(lambda: _make_receipt(context, executor.system), deadline)
    receipt_text = receipt.to_json()  # first, so that nothing is prepared if the run cannot store the receipt
    if receipt.record:
        with executor.release_if_refused(receipt.record):
            other_receipts = read_other_receipts(context.entry, context.hook_values)
            executor.for_machine(receipt, other_receipts).prepare(receipt.record, deadline)
    return receipt_text


def _make_receipt(context: StepContext, system: StorageSystem) -> Receipt:
    name = context.hook_values["node"]  # empty if the machine has no Node
    node = read_node_state(context, name) or NodeState(uid="", boot_id="", is_reporting=False, ready_since=None)
    record = system.record(context) if name else {}
    context.log(f"recorded on Node {name or '(none)'}: {record or 'nothing'}")

    # Other receipts exist only if this machine has itself replaced one, and did not work.
    is_failed_successor = bool(read_other_receipts(context.entry, context.hook_values))
    owner = receipt_owner(context.entry, context.hook_values)
    return Receipt(
        version=VERSION,
        entry=owner.entry,
        cluster=owner.cluster,
        machine=owner.machine,
        node=owner.node,
        node_uid=node.uid,
        boot_id=node.boot_id,
        record=record,
        retried=is_failed_successor,
    )
