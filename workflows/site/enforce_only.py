"""Reject the keys that need enforce mode, such as `soak`, where they apply only to clusters in watch mode."""

from collections.abc import Iterator

from pydantic import ValidationError
from pydantic.alias_generators import to_camel
from pydantic_core import InitErrorDetails

from workflows.site.clusters import listed_pools
from workflows.site.forms import KeyPath, Part, value_error
from workflows.site.keys import SiteKeys

KEYS = ("protect", "soak", "approval", "storage", "volumes", "checks", "hooks", "max_concurrent_clusters")
"""The config file keys (in snake case) that may be set only in enforce mode, at the top, cluster or pool level."""


def require_enforce(site: SiteKeys) -> None:
    """Raise a ValidationError that lists every key that needs enforce mode, and lacks it."""
    errors: list[InitErrorDetails] = []
    if not site.enforced:
        errors += _errors_in(site, (), "at least one cluster")
    watched = {index: cluster for index, cluster in enumerate(site.clusters) if not site.enforces(cluster)}
    for index, cluster in watched.items():
        subject = f"cluster {cluster.name}"
        errors += _errors_in(cluster, ("clusters", index), subject)
        for listed in listed_pools(cluster):
            errors += _errors_in(listed.pool, ("clusters", index, *listed.path), subject)
    for index, cluster in watched.items():
        if not cluster.trigger:  # without a gate, Cluster API would still roll out, and no run would watch
            errors.append(_error(("clusters", index, "trigger"), cluster.trigger, f"cluster {cluster.name}"))
    if errors:
        raise ValidationError.from_exception_data("Site", errors)


def _errors_in(level: Part, path: KeyPath, subject: str) -> Iterator[InitErrorDetails]:
    for key in KEYS:
        if value := getattr(level, key, None):  # not every level has every key
            yield _error((*path, to_camel(key)), value, subject)


def _error(path: KeyPath, value: object, subject: str) -> InitErrorDetails:
    text = f"needs enforce: true for {subject}, because a run in watch mode cannot hold a machine (docs/install.md)"
    return value_error(path, text, value)
