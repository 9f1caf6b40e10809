"""The notes in `plan` output that show what each `storage` entry expands to, and what would bypass it."""

from collections.abc import Iterable, Iterator
from datetime import timedelta

from guards.kube.errors import KubeError
from guards.kube.fields import describe
from guards.kube.ports import ManagementCluster
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.durations import format_duration
from guards.shared.storage import Disks, Entry, parse_storage
from guards.shared.workload_access import Grant
from guards.storage.profile import STEP_READS, profile_of
from workflows.live.feature_gates import DEPLOYMENT, IN_PLACE, UNDRAINED, enables
from workflows.live.insight import Insight, Level
from workflows.site.storage_expansion import checks_in

CORE = "cluster.x-k8s.io/provider=cluster-api"


def storage_insights(parameter: str) -> Iterator[Insight]:
    """Yield notes on the checks, steps, waivers and permissions of each entry in the run parameter `storage`."""
    for entry in parse_storage(parameter):
        yield from (Insight(level=Level.INFO, what=f"{entry.name}: {text}") for text in _expansion(entry))


def in_place_insights(cluster: ManagementCluster, parameter: str) -> Iterator[Insight]:
    """Warn if a cluster has storage entries while Cluster API's core controller may update machines in place."""
    if not parameter:
        return
    try:
        core, why = cluster.list(DEPLOYMENT, "", CORE, dict), f"no Deployment has the label {CORE}"
    except KubeError as error:
        core, why = [], str(error)
    if enabled := next((each for each in core if enables(each, IN_PLACE)), None):
        what = f"{IN_PLACE} is on in {describe(enabled)}, and this cluster has a storage entry"
        yield Insight(level=Level.WARNING, what=what, impact=f"{UNDRAINED}.")
    elif not core:
        yield Insight(level=Level.INFO, what=f"Whether {IN_PLACE} is on is unknown: {why}", impact=f"{UNDRAINED}.")


def _expansion(entry: Entry) -> Iterator[str]:
    profile, checks = profile_of(entry), checks_in(entry)
    discards = entry.disks is Disks.WIPED and profile.changes_anything
    grace = f"discarded after {_duration(entry.grace_seconds)}" if discards else "never discarded"
    where = f"namespace {entry.namespace}" if entry.namespace else "all namespaces"
    yield "; ".join(filter(None, (f"{where}, disks {entry.disks}, copies are {grace}", profile.tested)))
    reads = (*map(_read_by, checks), *profile.reads, *(STEP_READS if profile.steps else ()))
    parts = {
        "checks": [f"{check.name} for {_duration(check.stable_seconds)}" for check in checks],
        "steps": [f"{phase}: {step.summary}" for phase, step in profile.steps.items()],
        "waivers": list(profile.waivers),
        "permissions to read": _permissions(filter(None, reads)),
        "permissions to change": _permissions(profile.changes),
    }
    yield from (f"{title}: {'; '.join(items)}" for title, items in parts.items() if items)


def _read_by(check: Check) -> Grant | None:
    if not isinstance(source := check.source, ObjectCheck):
        return None
    group, names = source.api_version.rpartition("/")[0], (source.name,) if source.name else ()
    return Grant(group, (source.resource,), ("get" if names else "list",), source.namespace, names)


def _permissions(grants: Iterable[Grant]) -> list[str]:
    merged: dict[tuple[str, str, str], dict[str, None]] = {}
    for grant in grants:
        named = f" ({', '.join(grant.names)})" if grant.names else ""
        where = f" in {grant.namespace}" if grant.namespace else ""
        key = ", ".join(grant.verbs), where, " (amounts to admin)" if grant.amounts_to_admin else ""
        merged.setdefault(key, {}).update(
            {".".join(filter(None, (r, grant.group))) + named: None for r in grant.resources}
        )
    return [f"{verbs} {', '.join(resources)}{where}{admin}" for (verbs, where, admin), resources in merged.items()]


def _duration(seconds: int) -> str:
    return format_duration(timedelta(seconds=seconds))
