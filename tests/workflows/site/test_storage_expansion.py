"""The key `storage`, and what its entries add to the exported manifests and to `plan`."""

from pathlib import Path

import pytest
import yaml

from guards.flags import read_parameters
from guards.shared.argo.hooks import Phase, parse_hooks, select_hook_names
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.shared.workload_access import KUBECONFIGS_SECRET, storage_secret_name
from guards.storage.profile import load_storage_profile, retry_timeout_seconds
from tests.support.export.hooked import EXAMPLE, NOTIFY, by_name
from tests.support.plan.enforced import planned
from workflows import Site, SiteError, Storage
from workflows.manifests import checks
from workflows.manifests.settings import format_site_values
from workflows.plan.markdown import render_markdown
from workflows.plan.screen import render_plan
from workflows.site.storage_levels import cluster_storage_entries

ROOK, POSTGRES = {"kind": "rook", "disks": "wiped"}, {"kind": "cloudnativepg", "disks": "wiped"}
EVERY = [{"kind": str(kind), "disks": str(disks)} for kind in StorageKind for disks in Disks]


def site_with(*storage: dict, clusters: tuple[dict, ...] = ({},), **more: object) -> Site:
    provider = {
        "infrastructure": {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
    }
    listed = [provider | {"name": f"c{number}"} | own for number, own in enumerate(clusters)]
    image = {"name": "registry.example.org/guards", "tag": "1"}
    return Site.model_validate({"image": image, "enforce": True, "storage": storage, "clusters": listed} | more)


def secrets_of(template: dict, container: dict) -> set[str]:
    mounted = {each["name"] for each in container["volumeMounts"]}
    return {each["secret"]["secretName"] for each in template["volumes"] if each["name"] in mounted - {"tmp"}}


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"storage": [{"kind": "rook"}]}, "disks is missing and has no default; expected wiped if .* or kept if"),
        ({"storage": [ROOK | {"disks": True}]}, "disks"),
        ({"storage": [ROOK | {"disks": "wipe"}]}, "expected wiped if"),
        ({"storage": [ROOK | {"kind": "ceph"}]}, "one of rook, longhorn, cloudnativepg"),
        ({"storage": [ROOK | {"grace": "0s"}]}, "expected 10s to 12h"),
        ({"storage": [ROOK, ROOK | {"namespace": "rook-ceph", "disks": "kept"}]}, "rook is listed more than once"),
        ({"storage": [POSTGRES, POSTGRES | {"namespace": "db"}]}, "for all namespaces and for db"),
        ({"storage": [ROOK], "enforce": False}, "storage: .*enforce: false"),
        ({"storage": [ROOK], "hooks": {"afterMachine": [NOTIFY | {"name": "storage-rook"}]}}, "rename the hook"),
    ],
)
def test_mistake_is_explained(tmp_path: Path, changes: dict, error: str) -> None:
    (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(yaml.safe_load(EXAMPLE.read_text()) | changes))
    with pytest.raises(SiteError, match=error):
        Site.load(tmp_path / "rollout.yaml")


def test_entry_of_a_cluster_replaces_the_one_for_the_same_namespace_and_watch_mode_gets_none() -> None:
    own = [ROOK | {"disks": "kept", "grace": "1m"}, ROOK | {"namespace": "second"}]
    site = site_with(ROOK, clusters=({}, {"storage": own}, {"enforce": False}))
    assert [cluster_storage_entries(site, each) for each in site.clusters] == [
        (StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph", 300),),
        (
            StorageEntry(StorageKind.ROOK, Disks.KEPT, "rook-ceph", 60),
            StorageEntry(StorageKind.ROOK, Disks.WIPED, "second", 300),
        ),
        (),
    ]
    assert site.own_parameters(site.clusters[2]).keys().isdisjoint({"storage", "hooks", "preconditions"})
    assert [hook.name for hook in site.hooks_in(Phase.AFTER_MACHINE)] == ["storage-rook", "storage-rook-second"]
    ends = [
        select_hook_names(parse_hooks(site.own_parameters(each)["hooks"]), Phase.AFTER_ROLLOUT, ())
        for each in site.enforced
    ]
    assert ends == [(), ("storage-rook",)]


def test_entry_can_be_given_in_python() -> None:
    given = dict(site_with()) | {"storage": [Storage(kind="rook", disks="wiped")]}
    assert by_name(Site(**given)) == by_name(site_with(ROOK)) != {}


def test_long_namespaces_give_distinct_names_that_fit_a_hook() -> None:
    site = site_with(*(ROOK | {"namespace": "n" * 62 + last} for last in "ab"))
    assert len({hook.name for hook in site.hooks_in(Phase.BEFORE_MACHINE)}) == 2


@pytest.mark.parametrize("given", EVERY, ids=lambda each: "-".join(each.values()))
def test_run_gets_the_entry_with_its_checks_steps_and_waivers_from_the_exported_settings(given: dict) -> None:
    site = site_with(given)
    (entry,) = cluster_storage_entries(site, site.clusters[0])
    profile, run = (
        load_storage_profile(entry),
        read_parameters({"clusterName": "c0", "siteValues": format_site_values(site)}),
    )
    assert (run.storage, run.waive) == ((entry,), profile.pdb_waivers)
    assert [(each.name, each.source) for each in run.checks] == [
        (f"{entry.name}/{each.name}", each.source) for each in profile.checks
    ]
    assert [phase for phase in Phase if select_hook_names(run.hooks, phase, ["control-plane"])] == list(profile.steps)
    assert checks.required_secret_names(site) == [KUBECONFIGS_SECRET]


@pytest.mark.parametrize("given", EVERY, ids=lambda each: "-".join(each.values()))
def test_only_a_step_that_changes_something_gets_that_kubeconfig_and_it_is_verified_beforehand(given: dict) -> None:
    site = site_with(given)
    (entry,) = cluster_storage_entries(site, site.clusters[0])
    profile, templates, changer = load_storage_profile(entry), by_name(site), storage_secret_name(entry.kind)
    for phase, step in profile.steps.items():
        template = templates[phase.template_of(entry.name)]
        assert secrets_of(template, template["container"]) == {
            KUBECONFIGS_SECRET,
            *([changer] if step.needs_write_access else []),
        }
        assert template["container"]["image"] == site.image.reference
        assert template["activeDeadlineSeconds"] > retry_timeout_seconds(entry, phase)
        assert all(each["secret"]["optional"] for each in template["volumes"] if "secret" in each)
    before = templates[Phase.BEFORE_MACHINE.template_of(entry.name)]
    containers = (before["container"], *before.get("initContainers", ()))
    assert any(changer in secrets_of(before, each) for each in containers) == profile.needs_write_access


def test_storage_steps_follow_the_users_hooks_and_leave_them_their_only_result() -> None:
    confirm = {"name": "confirm", "templateRef": {"name": "ops", "template": "x"}, "inputs": ["prepared"]}
    templates = by_name(site_with(ROOK, hooks={"beforeMachine": [NOTIFY], "afterMachine": [confirm]}))
    order = [[step["name"] for (step,) in templates[name]["steps"]] for name in ("before-machine", "after-machine")]
    assert order == [["notify", "storage-rook"], ["confirm", "storage-rook"]]


@pytest.mark.thorough
def test_plan_of_a_commit_says_what_happens_to_copies_and_leaves_the_expansion_to_json(tmp_path: Path) -> None:
    found = planned(tmp_path, storage=[ROOK])
    forms = (
        found.model_dump_json(),
        " ".join(render_markdown(found)),
        " ".join(line for line, _ in render_plan(found, 999)),
    )
    tested = load_storage_profile(StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph")).testing_caveat
    assert all("storage-rook: disks wiped, copies are discarded after 5m" in form for form in forms)
    for text in (
        f"storage-rook: namespace rook-ceph; {tested}",
        "checks: storage-rook/",
        "storage-rook: steps: beforeMachine: ",
        "storage-rook: waivers: disruption-budget/rook-ceph/",
        "storage-rook: permissions to read: list cephclusters.ceph.rook.io",
        "pods/exec in rook-ceph (amounts to admin)",
    ):
        assert [text in form for form in forms] == [True, False, False], text
