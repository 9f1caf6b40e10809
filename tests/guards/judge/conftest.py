"""Fixtures for the tests of the rules for a commit."""

from tests.support.export.fixtures import tool  # noqa: F401 - the fixture
