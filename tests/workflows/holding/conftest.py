"""Fixtures that run the CLI."""

from tests.support.cli.fixtures import _pauses_cost_nothing, folder, run  # noqa: F401 - the fixtures
