import pytest

from tests.rollouts.unattended.installation import Installation


@pytest.fixture
def install():
    """Return a function that creates installations, whose pods end with the test."""
    sites = []

    def create(*arguments, kind=Installation, **options):
        sites.append(kind(*arguments, **options))
        return sites[-1]

    yield create
    for site in sites:
        site.end_processes()
