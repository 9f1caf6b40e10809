"""Which expired permits the CLI still takes for usable."""

from types import SimpleNamespace

import pytest

from guards.core.advice.diagnoses.unused_permits import unused_permit_findings
from guards.shared.naming import HOLD_ANNOTATION
from tests.support.core.builders import after
from tests.support.gate.polls import make_poll, permit
from workflows.live.gate import admitted_permits
from workflows.live.notices.gate import abandoned_permit_notices


@pytest.mark.parametrize(("provider", "usable"), [("talos", False), ("talos-community", True), ("kubeadm", True)])
def test_expired_permit_stays_usable_only_for_a_gated_delete(provider: str, usable: bool) -> None:
    poll = make_poll(cp="old old old", cp_pool={"provider": provider}, permits=[permit("cp-1", expires_at=after(-1))])
    assert bool(admitted_permits(poll.snapshot)) is usable


@pytest.mark.parametrize("expired", [False, True])
def test_no_retry_is_advised_for_an_expired_permit(expired: bool) -> None:
    entry = permit("cp-1", expires_at=after(-1 if expired else 1))
    poll = make_poll(cp="old old old", cp_pool={"provider": "kubeadm", "kind": "KubeadmControlPlane"}, permits=[entry])
    assert any(unused_permit_findings(poll)) is not expired


def test_operator_is_told_to_revoke_a_usable_permit_and_that_a_hold_does_not_stop_it() -> None:
    poll = make_poll(
        cp="old old old", cp_pool={"provider": "talos-community"}, permits=[permit("cp-1", expires_at=after(-3600))],
        cluster={"rollout_annotations": {HOLD_ANNOTATION: "maintenance"}},
    )  # fmt: skip
    (found,) = abandoned_permit_notices(SimpleNamespace(active_run=None, poll=poll))
    assert found.commands == ("capi-rollout gate close --cluster homelab",)
    assert "hold annotation" in found.impact
