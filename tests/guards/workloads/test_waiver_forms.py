import pytest

from guards.shared.preconditions import validate_waiver


@pytest.mark.parametrize(
    "name",
    [
        "/cordon",
        "/driver/Example.org",
        "",
        "/*",
        "/shop/web",
        "/ci-*",
        "/*/web",
        "/label/a.io/VERSION_ID",
        "/resource/a.io/b",
    ],
)
def test_waiver_is_accepted(name):
    assert validate_waiver(f"workload{name}") == f"workload{name}"


@pytest.mark.parametrize("name", ["shop", "DaemonSet/shop/web", "Shop/Web", "/web", "labels/a.io/b"])
def test_waiver_that_can_match_nothing_is_refused(name):
    with pytest.raises(ValueError, match="workload/NAMESPACE/NAME"):
        validate_waiver(f"workload/{name}")
