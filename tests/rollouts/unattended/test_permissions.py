"""No permission outlives its purpose: the backstop removes expired overrides, and revokes abandoned permits."""

import pytest

from guards.kube.access import LEASE, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import Unreachable
from guards.runner.backstop.permissions import withdraw_permissions
from tests.rollouts.unattended.installation import PASS, Installation
from tests.support.rollouts.lab import HOUR
from tests.support.simulator import permit_edits

pytestmark = pytest.mark.thorough

DAY = 24 * HOUR
LONG_AGO = "2020-01-01T00:00:00Z"


@pytest.fixture
def install():
    sites = []

    def create(*args, **settings) -> Installation:
        sites.append(Installation(*args, **settings))
        return sites[-1]

    yield create
    for site in sites:
        site.end_processes()


def open_gate(site: Installation, flags: str) -> None:
    site.type_in(f"capi-rollout gate open --cluster homelab --reason fix --yes {flags}")


def overrides(site: Installation) -> list[str]:
    return list(permit_edits.status(site).get("overrides", {}))


def unrevoked(site: Installation) -> list[str]:
    return [each["name"] for each in permit_edits.status(site)["permits"] if "revokedAt" not in each]


def permit_while_the_provider_is_away(site: Installation):
    """Let a run permit a control-plane machine. Return the function that brings the provider back."""
    reconcile = site.reconcile
    site.reconcile = lambda pool: None if site.grants and pool is site.control_plane else reconcile(pool)
    site.push("cp")
    site.live(until=lambda: site.grants)

    def come_back() -> None:
        site.reconcile = reconcile
        site.trigger_reconcile("cp")
        site.live(2 * PASS)

    return come_back


def fail_to_read(site: Installation, failing_kind) -> None:
    get = site.get

    def failing_get(kind, *args, **options):
        if kind == failing_kind and site.client == "backstop":
            raise Unreachable("timeout")
        return get(kind, *args, **options)

    site.get = failing_get


def test_forgotten_override_admits_no_later_commit(install) -> None:
    site = install()
    site.push("w")
    open_gate(site, "--pool w")
    site.live(2 * HOUR + PASS)
    assert (len(site.removed), overrides(site)) == (2, [])
    site.push("w")
    site.live(HOUR)
    assert len(site.removed) == 2


@pytest.mark.parametrize("starts", [pytest.param("continue", marks=pytest.mark.deep), "nothing"])
def test_override_admits_kubeadms_delete_while_argo_is_down_and_goes_at_the_next_pass(install, starts: str) -> None:
    site = install(starts, provider="kubeadm", has_trigger=False)
    site.argo_is_up = False
    site.push("cp")
    open_gate(site, f"--pool {site.control_plane.name}")
    site.live(3 * HOUR)
    assert (len(site.removed), len(overrides(site))) == (3, 1)
    site.argo_is_up = True
    site.live(PASS)
    site.push("cp")
    site.live(HOUR)
    assert (len(site.removed), overrides(site)) == (3, [])


def test_machine_that_is_leaving_etcd_finishes_after_its_override_is_removed(install) -> None:
    site = install(provider="kubeadm", has_trigger=False)
    site.push("cp")
    site.live(60)
    open_gate(site, "--machine cp-1 --for 1s")
    site.trigger_reconcile("cp")
    site.live(until=lambda: site.removed)
    site.advance(1)
    site.run_pass()
    assert (overrides(site), bool(site.find("Machine", "cp-1"))) == ([], True)
    site.live(HOUR)
    assert (site.removed, site.find("Machine", "cp-1"), len(site.machines(site.control_plane))) == (["cp-1"], None, 3)


@pytest.mark.parametrize("by_hand", [False, True])
def test_override_without_an_end_stays_and_is_recalled_daily_without_a_page(install, by_hand: bool) -> None:
    site = install()
    if by_hand:
        permit_edits.override(site, "MachineDeployment/w")
    else:
        open_gate(site, "--pool w --for never")
    site.live(HOUR)
    assert len(site.notices) == by_hand
    site.idle(3 * DAY, stride=6 * HOUR)
    assert overrides(site) == ["MachineDeployment/w"]
    assert 3 <= len(site.notices) <= 4
    assert not any(notice.urgent for notice in site.notices)
    (close,) = set(site.notices[-1].commands)
    site.type_in(close)
    count = len(site.notices)
    site.idle(2 * DAY)
    assert (overrides(site), len(site.notices)) == ([], count)


@pytest.mark.parametrize("provider", ["kubeadm", "talos-community"])
def test_permit_of_a_terminated_run_is_revoked_at_the_next_pass(install, provider: str) -> None:
    site = install(provider=provider)
    come_back = permit_while_the_provider_is_away(site)
    site.active.terminate()
    site.advance(5)
    site.reconcile_workflows()
    assert unrevoked(site)
    site.run_pass()
    assert not unrevoked(site)
    come_back()
    assert not site.removed


@pytest.mark.parametrize("failing_kind", [WORKFLOW_TEMPLATE_KIND, LEASE], ids=str)
def test_permit_is_revoked_although_the_rest_of_the_pass_fails(install, failing_kind) -> None:
    site = install(provider="kubeadm")
    permit_while_the_provider_is_away(site)
    site.active.terminate()
    fail_to_read(site, failing_kind)
    site.live(2 * PASS)
    assert not unrevoked(site)


@pytest.mark.parametrize("failing_kind", [None, LEASE], ids=str)
def test_permit_of_a_live_run_is_left_alone(install, failing_kind) -> None:
    site = install(provider="kubeadm")
    permit_while_the_provider_is_away(site)
    fail_to_read(site, failing_kind)
    before = permit_edits.status(site)
    site.run_pass()
    assert unrevoked(site)
    assert permit_edits.status(site) == before


def test_override_that_a_person_renews_during_the_pass_stays(install) -> None:
    site = install()
    for target in ("MachineDeployment/w", "Cluster/homelab"):
        permit_edits.override(site, target, expiresAt=LONG_AGO)
    update_status = site.update_status

    def renew_first(*args, **options):
        site.update_status = update_status
        permit_edits.override(site, "MachineDeployment/w", expiresAt="2999-01-01T00:00:00Z")
        return update_status(*args, **options)

    site.update_status = renew_first
    site.run_pass()
    assert overrides(site) == ["MachineDeployment/w"]


def test_failed_withdrawal_withholds_the_ping_and_spares_the_other_clusters(install) -> None:
    site = install()
    permit_edits.override(site, "Cluster/homelab", expiresAt=LONG_AGO)
    get = site.get

    def get_only_homelab(kind, namespace, name):
        if name.endswith("broken"):
            raise Unreachable("timeout")
        return get(kind, namespace, name)

    site.get = get_only_homelab
    reports = list(withdraw_permissions(site, site, ("default/broken", "default/homelab")))
    assert ([bool(report.exit) for report in reports], overrides(site)) == ([True, False], [])

    fail_to_read(site, ROLLOUT_PERMIT)
    site.pings.clear()
    site.run_pass()
    assert not site.pings
