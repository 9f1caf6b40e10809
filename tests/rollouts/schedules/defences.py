"""Patch one of the protocol's defences out. docs/design/safety.md lists them."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from unittest.mock import patch

from guards.simulator.admission import Admission
from guards.simulator.stored import check_update

_check_status = Admission.validate_permit_status


def _accept_any_version_of_the_permit(kind, version, record, body) -> None:
    if kind.name != "RolloutPermit":
        check_update(kind, version, record, body)


def _ignore_the_old_status(admission, status, old) -> None:
    _check_status(admission, status, {})


PATCHES = {
    "compare-and-swap": {"guards.simulator.stored.check_update": _accept_any_version_of_the_permit},
    "grace": {
        "guards.core.gate.machines.accounting.REVOCATION_GRACE": timedelta(0),
        "guards.core.invariants.usable_permits.LATE_WRITE": timedelta(0),
        "guards.core.invariants.usable_permits.LATE_REVOCATION": timedelta(0),
    },
    "freshness": {"guards.runner.permit_writer.MAX_SNAPSHOT_AGE": timedelta.max},
    "lease-check": {"guards.runner.permit_writer.PermitWriter._require_the_lease": lambda *_, **__: None},
    "no-late-renewal": {"guards.simulator.admission.Admission.validate_permit_status": _ignore_the_old_status},
}


@contextmanager
def without(*defences: str) -> Iterator[None]:
    with ExitStack() as stack:
        for defence in defences:
            for target, value in PATCHES[defence].items():
                stack.enter_context(patch(target, value))
        yield
