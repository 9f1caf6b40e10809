"""Reject config file keys that need enforce mode, such as `soak` or `hooks`, if they apply only to clusters in watch
mode.
"""

from collections.abc import Iterator

from pydantic import ValidationError
from pydantic.alias_generators import to_camel
from pydantic_core import InitErrorDetails

from workflows.site.keys import SiteKeys

KEYS = ("protect", "soak", "approval", "storage", "volumes", "checks", "hooks", "max_concurrent_clusters")
"""The config file keys (in snake case) that may be set only in enforce mode, at the top, cluster or pool level."""
_Location = tuple[str | int, ...]


def require_enforce(site: SiteKeys) -> None:
    """Raise a ValidationError if a config key that needs enforce mode, such as `soak`, applies only to clusters in
    watch mode.

    The error lists every such key.
    """
    errors = [
        InitErrorDetails(
            type="value_error", loc=(*path, to_camel(key)), input=value, ctx={"error": ValueError(_error(whom))}
        )
        for path, part, whom in _watched(site)
        for key in KEYS
        if (value := getattr(part, key, None))
    ]
    for index, cluster in enumerate(site.clusters):
        if not cluster.trigger and not site.enforces(cluster):  # it would roll out all the same, but unwatched
            cause = {"error": ValueError(_error(f"cluster {cluster.name}"))}
            errors.append(
                InitErrorDetails(type="value_error", loc=("clusters", index, "trigger"), input=False, ctx=cause)
            )
    if errors:
        raise ValidationError.from_exception_data("Site", errors)


def _error(whom: str) -> str:
    return f"needs enforce: true for {whom}, because a run in watch mode cannot hold a machine (docs/install.md)"


def _watched(site: SiteKeys) -> Iterator[tuple[_Location, object, str]]:
    if not site.enforced:
        yield (), site, "at least one cluster"
    for index, cluster in enumerate(site.clusters):
        if not site.enforces(cluster):
            path, whom = ("clusters", index), f"cluster {cluster.name}"
            yield path, cluster, whom
            yield (*path, "controlPlane"), cluster.control_plane, whom
            yield from (((*path, "workers", number), pool, whom) for number, pool in enumerate(cluster.workers))
