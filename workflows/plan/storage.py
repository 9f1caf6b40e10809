"""Describe what each `storage` entry expands to, and what would bypass it.

A `storage` entry in rollout.yaml, such as one for Rook, is shorthand for health checks, steps around each machine
and the permissions that they need. The plan spells these out, so that the user can review them.
"""

from collections.abc import Iterable, Iterator
from datetime import timedelta

from guards.core.verdict import Finding, Level
from guards.kube.errors import KubeError
from guards.kube.fields import describe_object
from guards.kube.ports import ManagementCluster
from guards.shared.check_specs import ObjectCheck
from guards.shared.durations import format_duration
from guards.shared.storage import Disks, StorageEntry
from guards.shared.workload_access import AccessRule
from guards.storage.profile import STEP_READ_GRANTS, load_storage_profile
from workflows.holding.deployments import DEPLOYMENT, IN_PLACE_DRAIN_WARNING, IN_PLACE_FEATURE, has_feature_gate
from workflows.site.storage_levels import storage_entry_checks

_CORE_PROVIDER_SELECTOR = "cluster.x-k8s.io/provider=cluster-api"
_ALL_NAMESPACES = ""


def describe_storage_steps(entries: tuple[StorageEntry, ...]) -> Iterator[str]:
    """Yield a line each for the namespace, steps, waivers and permissions of each entry."""
    for entry in entries:
        for text in _describe_entry(entry):
            yield f"{entry.name}: {text}"


def in_place_update_notices(cluster: ManagementCluster, entries: tuple[StorageEntry, ...]) -> Iterator[Finding]:
    """Warn if a cluster has storage entries while Cluster API's core controller may update machines in place."""
    if not entries:
        return
    try:
        controllers = cluster.list(DEPLOYMENT, _ALL_NAMESPACES, _CORE_PROVIDER_SELECTOR, dict)
    except KubeError as error:
        yield _unknown_feature_gate_notice(str(error))
        return

    if not controllers:
        yield _unknown_feature_gate_notice(f"no Deployment has the label {_CORE_PROVIDER_SELECTOR}")
    for controller in controllers:
        if has_feature_gate(controller, IN_PLACE_FEATURE):
            text = f"{IN_PLACE_FEATURE} is on in {describe_object(controller)}, and this cluster has a storage entry"
            yield Finding("", text, level=Level.WARNING, impact=f"{IN_PLACE_DRAIN_WARNING}.")
            return


def _unknown_feature_gate_notice(reason: str) -> Finding:
    return Finding("", f"Whether {IN_PLACE_FEATURE} is on is unknown: {reason}", impact=f"{IN_PLACE_DRAIN_WARNING}.")


def _describe_entry(entry: StorageEntry) -> Iterator[str]:
    profile = load_storage_profile(entry)
    checks = storage_entry_checks(entry)
    namespaces = f"namespace {entry.namespace}" if entry.namespace else "all namespaces"
    yield "; ".join(filter(None, (namespaces, profile.testing_caveat)))

    read_rules = [_read_rule(check.source) for check in checks if isinstance(check.source, ObjectCheck)]
    read_rules += profile.read_access_rules
    if profile.steps:
        read_rules += STEP_READ_GRANTS

    sections = {
        "steps": [f"{phase}: {step.summary}" for phase, step in profile.steps.items()],
        "waivers": list(profile.pdb_waivers),
        "permissions to read": _describe_permissions(read_rules),
        "permissions to change": _describe_permissions(profile.write_access_rules),
    }
    for title, lines in sections.items():
        if lines:
            yield f"{title}: {'; '.join(lines)}"


def summarize_storage_entry(entry: StorageEntry) -> str:
    """Say what a run does with the entry's copies on a machine that it replaces."""
    if not load_storage_profile(entry).needs_write_access:
        retention = "never discarded"
    elif entry.disks is Disks.WIPED:
        retention = f"discarded after {_format_seconds(entry.grace_seconds)}"
    else:
        retention = "discarded only with --data-exists-elsewhere"
    return f"{entry.name}: disks {entry.disks}, copies are {retention}"


def _read_rule(source: ObjectCheck) -> AccessRule:
    """Return the RBAC permission that a check needs in order to read its objects."""
    group, _, _version = source.api_version.rpartition("/")
    resources = (source.resource,)
    if source.name:
        return AccessRule(group, resources, verbs=("get",), namespace=source.namespace, names=(source.name,))
    return AccessRule(group, resources, verbs=("list",), namespace=source.namespace)


def _describe_permissions(rules: Iterable[AccessRule]) -> list[str]:
    """Return phrases such as "get, list pods, services in rook". Rules that differ only in resources share one."""
    resources_by_access: dict[tuple[str, str], list[str]] = {}
    for rule in rules:
        verbs = ", ".join(rule.verbs)
        qualifier = f" in {rule.namespace}" if rule.namespace else ""
        if rule.amounts_to_admin:
            qualifier += " (amounts to admin)"
        resources_by_access.setdefault((verbs, qualifier), []).extend(_resource_names(rule))

    phrases = []
    for (verbs, qualifier), resources in resources_by_access.items():
        distinct = ", ".join(dict.fromkeys(resources))
        phrases.append(f"{verbs} {distinct}{qualifier}")
    return phrases


def _resource_names(rule: AccessRule) -> list[str]:
    group = f".{rule.group}" if rule.group else ""
    names = f" ({', '.join(rule.names)})" if rule.names else ""
    return [f"{resource}{group}{names}" for resource in rule.resources]


def _format_seconds(seconds: int) -> str:
    return format_duration(timedelta(seconds=seconds))
