"""Tests of when a step may reboot or delete stuck machines, and of how its first log line states this."""

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace
from typing import Any

import pytest

from guards.core.evidence import Credential
from guards.steps.supervision import describe_mode, remediation_disabled_reason
from guards.talos.ports import NoCredential
from tests.support.core.builders import parameters

NOW = datetime(2026, 1, 1, 12, tzinfo=UTC)
POD = {"maxRemediations": "2", "workflowUid": "uid-1", "nodeName": "node-1"}


def environment(credential: Credential | None) -> Any:
    """Return a fake environment whose Talos client has this credential, or none."""

    def read() -> Credential:
        if credential is None:
            raise NoCredential("no such file")
        return credential

    return SimpleNamespace(clock=SimpleNamespace(now=lambda: NOW), talos=SimpleNamespace(credential=read))


OPERATOR = Credential(("os:operator",), NOW + timedelta(days=1))


@pytest.mark.parametrize(
    ("changes", "credential", "why"),
    [
        ({}, OPERATOR, None),
        ({"maxRemediations": "0"}, OPERATOR, "maxRemediations is 0"),
        ({"workflowUid": ""}, OPERATOR, "it does not run in a pod of a Workflow"),
        ({"nodeName": ""}, OPERATOR, "it does not run in a pod of a Workflow"),
        ({}, None, "no such file"),
    ],
)
def test_remediation_requires_a_workflow_pod_a_nonzero_max_remediations_and_a_talos_credential(
    changes: dict[str, str], credential: Credential | None, why: str | None
) -> None:
    assert remediation_disabled_reason(environment(credential), parameters(**POD | changes)) == why


def test_step_without_a_talos_client_cannot_remediate() -> None:
    site: Any = SimpleNamespace(talos=None)
    assert "not enabled" in str(remediation_disabled_reason(site, parameters(**POD)))


@pytest.mark.parametrize(
    ("changes", "only_watches", "said"),
    [
        ({}, None, "up to 2 reboots or deletes of machines stuck for 30m"),
        ({"remediate": "reboot"}, None, "up to 2 reboots of machines stuck for 30m"),
        ({}, "no such file", "watch mode (no such file)"),
        ({"maxRemediations": "0"}, "maxRemediations is 0", "watch mode"),
    ],
)
def test_first_log_line_states_how_many_reboots_or_deletes_the_step_may_perform(
    changes: dict[str, str], only_watches: str | None, said: str
) -> None:
    assert describe_mode(parameters(**POD | changes), only_watches) == said
