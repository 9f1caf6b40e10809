"""Check that the claims and Secrets of hooks exist. Without them a hook's pod never starts."""

from collections.abc import Iterator

from guards.kube.access import CLAIM
from guards.kube.fields import mapping, text
from guards.kube.ports import Object
from workflows.doctor.collect import hook_needs
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVERYWHERE, STORAGE_CLASS
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.manifests.hook_needs import Need


def claims_and_secrets(facts: Facts) -> Iterator[Row]:
    rows = [_row(facts, hook, need) for hook, need in hook_needs(facts.site, facts.single)]
    yield from rows or [good("not needed: no applied hook uses a claim or a Secret of yours")]


def _row(facts: Facts, hook: str, need: Need) -> Row:
    namespace = facts.site.argo.namespace
    subject = f"hook {hook}: {need.kind.name} {namespace}/{need.name}"
    describe = f"kubectl -n {namespace} describe {need.kind.name.lower()} {need.name}"
    if need.kind is not CLAIM and need.name in facts.awaited_secrets:
        return good(f"{subject} is left to `connect`")
    if (found := facts.get(need.kind, namespace, need.name)) is None:
        return bad(f"{subject} does not exist", f"kubectl -n {namespace} get {need.kind.plural}")
    if need.key and need.key not in mapping(found, "data"):
        return bad(f"{subject} has no key {need.key}", describe)
    if need.kind is not CLAIM:
        return good(f"{subject} {f'has the key {need.key}' if need.key else 'exists'}")
    if (phase := text(found, "status", "phase") or "Pending") == "Bound":
        return good(f"{subject} is bound")
    if phase == "Pending" and _waits_for_a_pod(facts, found):
        return unknown(f"{subject} is bound only when a pod uses it", describe)
    return bad(f"{subject} is {phase}, so the hook's pod cannot start", describe)


def _waits_for_a_pod(facts: Facts, claim: Object) -> bool:
    name = text(claim, "spec", "storageClassName")
    return bool(name) and any(
        (text(each, "metadata", "name"), text(each, "volumeBindingMode")) == (name, "WaitForFirstConsumer")
        for each in facts.all(STORAGE_CLASS, EVERYWHERE)
    )
