"""`plan` reports the removals that `protect: true` rejects."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from guards.core.permits import Gate, Override
from guards.shared.admission import SCALE_DOWN_STEP_LABEL
from tests.support.plan.protected import ONE_LESS, TWO_LESS, gate, permit
from tests.support.plan.removals import commit, control_plane, without
from tests.support.status.world import Person, parameters, reader
from tests.support.verify.pruning import ARGO
from tests.support.verify.trees import CLUSTER
from workflows.gitops.changes.model import PoolReduction
from workflows.gitops.range_analysis import with_live_protection_notices
from workflows.live.mode import DetectedMode
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan, of_files
from workflows.plan.model import Commits, Plan
from workflows.site.sections.clusters import Exempt


def rejected(found: Plan | Commits) -> list[str]:
    """Return the pools whose removal or scale-down `plan` reports as rejected by `protect`."""
    return [each.commands[-1].split()[4] for each in found.insights if each.rule == "protect"]


RENAMED = CLUSTER.replace("name: homelab-workers\n", "name: homelab-general\n")
assert CLUSTER.count("replicas: 4") == 1


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("after", "keys", "pools"),
    [
        (RENAMED, {}, ["homelab-workers"]),
        (RENAMED, {"protect": False}, []),
        (RENAMED, {"exempt": Exempt.model_validate({"machineDeployments": ["homelab-workers"]})}, []),
        (ONE_LESS, {}, []),
        (TWO_LESS, {}, ["homelab-workers"]),
        (TWO_LESS, {"parameters": {"maxConcurrentUnavailable": "2"}}, []),
        (control_plane(1), {}, ["homelab-cp"]),
    ],
    ids=["rename", "off", "exempt", "one", "two", "budget", "control-plane"],
)
def test_plan_reports_that_protect_would_reject_a_pool_deletion_or_a_large_scale_down(
    tmp_path: Path, after: str, keys: dict[str, object], pools: list[str]
) -> None:
    found = of_files(commit(tmp_path, after + gate(**keys), CLUSTER + gate(**keys)))
    assert rejected(found) == pools
    assert not pools or found.exit == 3


@pytest.mark.thorough
def test_permit_of_a_commit_without_the_strict_level_does_not_protect_the_cluster(tmp_path: Path) -> None:
    earlier = permit()
    del earlier["metadata"]["labels"][SCALE_DOWN_STEP_LABEL]
    text = f"---\n{yaml.safe_dump(earlier)}"
    assert rejected(of_files(commit(tmp_path, without("Cluster") + text, CLUSTER + text))) == []


@pytest.mark.thorough
def test_plan_does_not_treat_a_pool_removed_from_git_as_deleted_if_argo_cd_would_not_prune_it(
    tmp_path: Path,
) -> None:
    assert rejected(of_files(commit(tmp_path, RENAMED + gate(), CLUSTER + gate(), ARGO))) == []


@pytest.mark.thorough
@pytest.mark.parametrize("added", [True, False])
def test_plan_does_not_flag_a_pool_deletion_if_the_same_commit_turns_protection_on_or_off(
    tmp_path: Path, added: bool
) -> None:
    assert rejected(of_files(commit(tmp_path, RENAMED + gate(protect=added), CLUSTER + gate(protect=not added)))) == []


@pytest.mark.thorough
def test_protect_setting_of_the_live_cluster_takes_precedence_over_the_one_in_git(tmp_path: Path) -> None:
    live = replace(reader(Person(cluster="homelab", enforce=True)), mode=DetectedMode(is_enforcing=True))
    live.poller.observer.parameters = parameters(enforce="true")
    files = commit(tmp_path, RENAMED + gate(), CLUSTER + gate())
    assert rejected(of_files(files)) == ["homelab-workers"]
    assert rejected(build_live_plan(preview_run(live, parameters(), files))) == []


@pytest.mark.parametrize(
    ("name", "remaining", "opened", "expected"),
    [
        ("homelab-web-x7k2p", 0, False, True),
        ("homelab-web-x7k2p", 0, True, False),
        ("homelab-web-x7k2p", 3, False, False),
        ("homelab-web-x7k2p", 2, False, True),
        ("homelab-web", 0, False, True),
        ("homelab-web", 0, True, False),
    ],
)
@pytest.mark.thorough
def test_plan_reports_a_scale_down_that_pool_protection_would_reject_unless_it_is_overridden(
    name: str, remaining: int, opened: bool, expected: bool
) -> None:
    snapshot = reader(Person(cluster="homelab", workers={"homelab-web-x7k2p": 4}, enforce=True)).poll().poll.snapshot
    pool = snapshot.pools[-1]
    overrides = (Override(pool.kind, pool.name, "alice", "test", None),) * opened
    snapshot = replace(snapshot, gate=Gate(overrides=overrides, raw_object=permit()))
    removal = PoolReduction(
        pool.kind, name, pool.scope, None, remaining, "", not remaining, is_from_topology=name != pool.name
    )
    found = with_live_protection_notices(snapshot, [removal], ())
    assert [each.commands[-1].split()[4] for each in found] == [pool.name] * expected


@pytest.mark.thorough
@pytest.mark.parametrize("hours_left", [2, -1])
@pytest.mark.parametrize("lasts_until_removed", [True, False])
def test_plan_promises_no_rejection_under_an_expiring_override_that_admits_a_deletion(
    hours_left: int, lasts_until_removed: bool
) -> None:
    snapshot = reader(Person(cluster="homelab", workers={"web": 4}, enforce=True)).poll().poll.snapshot
    pool = snapshot.pools[-1]
    expiry = snapshot.server_time + timedelta(hours=hours_left)
    opened = Override(pool.kind, pool.name, "alice", "test", expires_at=expiry, lasts_until_removed=lasts_until_removed)
    snapshot = replace(snapshot, gate=Gate(overrides=(opened,), raw_object=permit()))
    removal = PoolReduction(pool.kind, pool.name, pool.scope, None, 0, "", True)
    assert bool(with_live_protection_notices(snapshot, [removal], ())) is not lasts_until_removed
