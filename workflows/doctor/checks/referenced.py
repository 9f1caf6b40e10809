"""Check the Argo templates that hooks reference with `templateRef`.

Each must exist, and must not run as one of this tool's own ServiceAccounts.
"""

from collections.abc import Iterator

from guards.kube.fields import items, mapping, text
from guards.kube.ports import Object
from workflows.doctor.collect import references
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.manifests.hooks import accounts_in
from workflows.site.hooks import RESERVED_ACCOUNTS


def templates(facts: Facts) -> Iterator[Row]:
    for (kind, namespace, name, template), hook in references(facts.site).items():
        subject = f"hook {hook}: template {template} of {kind.name} {name}"
        edit = f"kubectl {f'-n {namespace} ' if namespace else ''}edit {kind.resource} {name}"
        found = facts.get(kind, namespace, name) or {}
        known = {text(each, "name"): each for each in items(found, "spec", "templates")}
        if template not in known:
            yield unknown(f"{subject} does not exist", f"kubectl get {kind.resource} -A")
        elif ours := sorted(RESERVED_ACCOUNTS.intersection(_accounts(known.pop(template), known))):
            yield bad(f"{subject} runs as {ours[0]}, which belongs to the orchestrator", edit)
        else:
            yield good(f"{subject} exists")


def _accounts(template: Object, unseen: dict[str, Object]) -> Iterator[str]:
    """Yield the ServiceAccounts of a template and of those it calls in the same WorkflowTemplate.

    A further `templateRef` is not followed.
    """
    yield from accounts_in(dict(template))
    steps = (step for group in template.get("steps") or () for step in group)
    for call in (*steps, *items(template, "dag", "tasks")):
        yield from _accounts(unseen.pop(text(call, "template"), mapping(call, "inline")), unseen)
