"""Whatever is loaded by name is also listed where mypy verifies it."""

from guards.probes.prober import _PROBE_FUNCTIONS
from guards.probes.signatures import PROBES
from guards.shared.storage import StorageKind
from guards.storage.signatures import COPIES, LOSSES, PROFILES, SYSTEMS


def test_every_storage_system_is_listed() -> None:
    packages = [f"guards.storage.{kind}" for kind in sorted(StorageKind)]
    assert [system.__name__ for system in SYSTEMS] == [f"{package}.steps" for package in packages]
    for functions in (PROFILES, COPIES, LOSSES):
        assert [function.__module__.rpartition(".")[0] for function in functions] == packages


def test_every_probe_is_listed() -> None:
    listed = {f"{probe.__module__}.{probe.__name__}" for probe in PROBES}
    assert {f"guards.probes.{name}" for name in _PROBE_FUNCTIONS.values()} <= listed
