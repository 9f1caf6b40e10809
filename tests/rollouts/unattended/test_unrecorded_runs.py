"""Runs that end before they have recorded a request, and runs that must not record one."""

import pytest

from guards.kube.lease.requests import read_request_record
from guards.simulator import faults
from tests.rollouts.unattended.installation import PASS, Installation
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough


def test_a_second_stop_lasts_although_its_run_never_began(install):
    site = install(None)
    for _ in range(2):
        site.can_pull = False
        site.push("cp")
        site.live(5)
        site.can_pull = True
        site.active.stop()
        site.live(60)
    site.replay()
    site.live(60)
    assert not site.removed


def created_continuation(site):
    site.push("cp")
    site.until_removed().overflow()
    site.live(until=lambda: site.unfinished)
    return site.unfinished[0]


def test_a_worker_commit_does_not_revive_a_terminated_continuation(install):
    site = install()
    created_continuation(site).terminate()
    site.push("w")
    site.live(PASS + 5)
    assert len(site.automatic_runs) == 1


def test_a_continuation_that_a_worker_commit_supersedes_is_replaced(install):
    site = install()
    created_continuation(site)
    site.push("w")
    assert site.until_removed().arguments["scope"] == "control-plane"


def test_a_run_that_finds_the_lease_held_leaves_the_holders_request(install):
    site = install(None)
    site.push("cp")
    holder = site.until_removed()
    without_mutex = site.submit()
    without_mutex.begin()
    site.live(until=lambda: without_mutex.finished_at)
    assert "[fence]" in without_mutex.sentence
    record = read_request_record(site, holder.parameters)
    assert (record.request.submission.name, record.run_ending) == (holder.name, None)


class Restorable(Installation):
    has_status = True

    def _render(self, record):
        item = super()._render(record)
        return item | {"status": {}} if record.kind == "Cluster" and not self.has_status else item


def test_the_event_in_the_middle_of_a_restore_lifts_no_stop(install):
    site = install("all", kind=Restorable)
    site.push("cp")
    site.until_removed().stop()
    site.live(PASS)
    site.restore_with_new_uids()
    site.has_status = False
    site.send_event()
    site.live(60)
    assert site.runs[-1].sentence.startswith("bootstrapping")
    site.has_status = True
    site.live(2 * PASS)
    assert site.removed == ["cp-1"]
    assert not site.automatic_runs


def test_an_event_whose_preflight_outwaits_a_restore_lifts_no_stop(install):
    site = install("all", kind=Restorable)
    site.push("cp")
    site.until_removed().stop()
    site.live(PASS)
    faults.not_ready(site, "cp-2")
    site.live(3 * PASS)
    faults.not_ready(site, "w-1")
    faults.not_ready(site, "w-2")
    site.restore_with_new_uids()
    site.has_status = False
    site.send_event()
    site.live(30)
    run = site.active  # its preflight waits for the machines to come back

    site.has_status = True
    for name in ("cp-2", "w-1", "w-2"):
        recover(site, name)
    site.live(2 * PASS)
    assert site.removed == ["cp-1"]
    assert run.sentence.startswith("superseded")
