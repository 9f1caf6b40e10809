"""Fixtures for the example rollout.yaml and its exported manifests."""

from tests.support.export.fixtures import (  # noqa: F401 - the fixtures
    files,
    kustomize,
    parsed,
    repository,
    rich_files,
    rich_site,
    site,
    template,
    tool,
    watch_site,
)
