"""Fixtures for the tests of the rules for a commit."""

from tests.authoring.conftest import tool  # noqa: F401 - the fixture
