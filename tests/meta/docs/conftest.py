"""Fixtures for the tests of the manual."""

from tests.support.export.fixtures import tool  # noqa: F401 - the fixture
