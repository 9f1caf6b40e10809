"""Reject the keys that need enforce mode, such as `soak`, where they apply only to clusters in watch mode."""

from collections.abc import Iterator

from pydantic import ValidationError
from pydantic.alias_generators import to_camel
from pydantic_core import InitErrorDetails

from workflows.site.clusters import iter_pool_entries
from workflows.site.forms import ConfigSection, KeyPath, make_validation_error
from workflows.site.keys import SiteKeys

ENFORCE_ONLY_KEYS = ("protect", "soak", "approval", "storage", "volumes", "checks", "hooks", "max_concurrent_clusters")
"""The config file keys (in snake case) that may be set only in enforce mode, at the top, cluster or pool level."""


def validate_enforce_only_keys(site: SiteKeys) -> None:
    """Raise a ValidationError that lists every key that needs enforce mode, and lacks it."""
    errors: list[InitErrorDetails] = []
    if not site.enforced:
        errors += _section_errors(site, path=(), subject="at least one cluster")

    watch_mode_clusters = {index: cluster for index, cluster in enumerate(site.clusters) if not site.enforces(cluster)}
    for index, cluster in watch_mode_clusters.items():
        subject = f"cluster {cluster.name}"
        errors += _section_errors(cluster, ("clusters", index), subject)
        for entry in iter_pool_entries(cluster):
            errors += _section_errors(entry.pool, ("clusters", index, *entry.key_path), subject)

    for index, cluster in watch_mode_clusters.items():
        if not cluster.trigger:  # without a gate, Cluster API would still roll out, and no run would watch
            path = ("clusters", index, "trigger")
            errors.append(_needs_enforce_error(path, cluster.trigger, subject=f"cluster {cluster.name}"))

    if errors:
        raise ValidationError.from_exception_data("Site", errors)


def _section_errors(section: ConfigSection, path: KeyPath, subject: str) -> Iterator[InitErrorDetails]:
    """Yield an error for each enforce-only key that a section sets. `subject` names what needs `enforce: true`."""
    for key in ENFORCE_ONLY_KEYS:
        if value := getattr(section, key, None):  # not every level has every key
            yield _needs_enforce_error((*path, to_camel(key)), value, subject)


def _needs_enforce_error(path: KeyPath, value: object, subject: str) -> InitErrorDetails:
    text = f"needs enforce: true for {subject}, because a run in watch mode cannot hold a machine (docs/install.md)"
    return make_validation_error(path, text, value)
