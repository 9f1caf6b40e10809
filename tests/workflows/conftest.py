"""Fixtures for the example config without its safeguards, and its exported manifests."""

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
