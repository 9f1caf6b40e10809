"""Fixtures that run the CLI against a fake API server."""

from tests.support.cli.fixtures import _pauses_cost_nothing, api, cluster, folder, lab, on, run  # noqa: F401 - the fixtures
