"""Report a range that installs or removes the gate of a cluster."""

from collections import Counter
from collections.abc import Iterator

from guards.shared.naming import permit_name
from workflows.live.insight import Insight, Level
from workflows.plan.accounting.accounts import Accounting
from workflows.plan.accounting.model import Doubt
from workflows.plan.changes import Place
from workflows.verify.objects import Object
from workflows.verify.rules.gate import permit_of, why_inactive
from workflows.verify.tree import Tree

RULE = "gate"
_POLICY = "ValidatingAdmissionPolicy"

Gate = tuple[str, str]
"""The namespace and name of a cluster."""


def gate_changes(after: Tree, before: Tree, accounting: Accounting) -> Iterator[Insight]:
    """Yield a notice for each new gate. A gate that goes is recorded as a doubt: it may be holding a rollout now."""
    now, was = (list(_gates(tree)) for tree in (after, before))
    counts = [Counter(gate for gate, _ in each) for each in (now, was)]
    for _, cluster in counts[0] - counts[1]:
        yield Insight(
            level=Level.INFO,
            rule=RULE,
            what=f"This range installs the gate of {cluster}",
            impact="It may be applied last, so it is not counted on for the changes of this range.",
        )
    for gate, parts in {gate: parts for gate, parts in was if gate in counts[1] - counts[0]}.items():
        text = "is removed by this range: machines that it holds are then replaced without permits"
        doubt = Doubt(f"the gate of {gate[1]}", parts[0].place(), text, frozenset(), None, Place("", *gate), True)
        accounting.add(doubt, parts)


def _gates(tree: Tree) -> Iterator[tuple[Gate, list[Object]]]:
    """Yield each gate in force, with its parts."""
    parts = {(item.kind, item.name): item for _, item in tree.judged if item.kind in (_POLICY, "Namespace")}
    for applier, binding in tree.judged:
        if (permit := permit_of(binding)) and not why_inactive(tree, applier, binding):
            name, policy = binding.root.text("spec", "paramRef", "namespace"), binding.root.text("spec", "policyName")
            namespace, rules = parts.get(("Namespace", name)), parts.get((_POLICY, policy))
            yield (name, permit.removeprefix(permit_name(""))), [binding, *filter(None, (rules, namespace))]
