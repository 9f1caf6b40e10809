"""The key `hooks` and `Site.with_hooks`: levels, order, the run parameter, RBAC and errors."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.shared.argo.hooks import Phase, parse_hooks, select_hook_names
from guards.shared.storage import WORKFLOW_ENV_VAR
from tests.support.export.hooked import DRAIN, MINE, NOTIFY, named, written
from workflows import Hook, Site, SiteError, export
from workflows.exporter.overlay import render_overlay
from workflows.manifests import metadata, rbac
from workflows.manifests.hooks import templates
from workflows.manifests.metadata import STORAGE_ACCOUNT
from workflows.rehearse.configured import configured_sizes
from workflows.site.sections.clusters import Exempt
from workflows.site.sections.hooks import RESERVED_ACCOUNTS

BEFORE = "beforeMachine"


def names(site: Site) -> list[str]:
    return [hook.name for hook in site.hooks_in(Phase.BEFORE_MACHINE)]


def test_top_level_cluster_and_pool_hooks_accumulate(tmp_path: Path) -> None:
    path = written(tmp_path, {BEFORE: named("z")}, cluster={BEFORE: named("y", "z")}, pool={BEFORE: named("x")})
    site = Site.load(path)
    hooks = parse_hooks(site.own_parameters(site.clusters[0])["hooks"])
    assert names(site) == ["z", "y", "x"]
    assert select_hook_names(hooks, Phase.BEFORE_MACHINE, ["workers/homelab-workers"]) == ("z", "y", "x")
    assert select_hook_names(hooks, Phase.BEFORE_MACHINE, ["control-plane"]) == ("z", "y")
    assert site.waits


def two_pools(site: Site, first: str, second: str) -> Site:
    site = site.with_hooks(before_machine=[Hook(**each) for each in named(*first)], pool="control-plane")
    return site.with_hooks(before_machine=[Hook(**each) for each in named(*second)], pool="homelab-workers")


def test_config_is_invalid_if_two_pools_list_the_same_hooks_in_contradictory_orders(site: Site) -> None:
    assert names(two_pools(site, "b", "ab")) == ["a", "b"]
    with pytest.raises(SiteError, match="a, b are listed in contradictory orders"):
        two_pools(site, "ab", "ba")


@pytest.mark.thorough
def test_config_without_hooks_exports_no_hook_templates_or_fields(site: Site, tmp_path: Path) -> None:
    assert (templates.build_templates(site), templates.workflow_fields(site)) == ([], {})
    assert render_overlay(Site.load(written(tmp_path, {BEFORE: []}))) == render_overlay(site)


@pytest.mark.thorough
def test_hooks_do_not_change_exported_cluster_api_objects(site: Site, tmp_path: Path) -> None:
    before, after = render_overlay(site), render_overlay(Site.load(written(tmp_path, pool={BEFORE: [NOTIFY]})))
    assert {path.parent.name for path in after if after[path] != before[path]} == {"argo-workflows", "capi-rollout"}


@pytest.mark.parametrize(
    ("hook", "error"),
    [
        ({"name": "a"}, "exactly one of python, container and templateRef"),
        (NOTIFY | MINE, "exactly one of"),
        (MINE | {"name": "a" * 41}, "at most 40"),
        (MINE | {"python": "mine.py"}, "expected FILE:ATTRIBUTE"),
        (MINE | {"python": {"file": "a"}}, "expected FILE:ATTRIBUTE"),
        (MINE | {"with": {"version": 1.1}}, "quote it"),
        (MINE | {"with": {"machine": "a"}}, "provided by the run"),
        (MINE | {"wiht": {}}, "unknown key"),
        (MINE | {"inputs": ["machine"]}, "only for a templateRef"),
        (MINE | {"timeout": 15}, "write 15s, 15m or 15h"),
        (MINE | {"timeout": "15"}, "write 15s, 15m or 15h"),
        (MINE | {"timeout": "0s"}, "10s to 24h"),
        (MINE | {"retries": -1}, "0 or more"),
        (MINE | {"serviceAccountName": metadata.RUNNER_ACCOUNT}, "belongs to the orchestrator"),
        (DRAIN | {"serviceAccountName": "ops"}, "set it in the referenced template"),
        (DRAIN | {"inputs": ["mashine"]}, "machine"),
        (NOTIFY | {"container": {"image": "a", "env": [{"name": "A"}]}}, "value and valueFrom"),
        (NOTIFY | {"container": {"image": "a", "comand": []}}, "command"),
    ],
)
def test_invalid_hook_is_reported_with_line_and_key_path(hook: Any, error: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=rf"rollout.yaml:\d+: hooks.beforeMachine\[0\].*{error}"):
        Site.load(written(tmp_path, {BEFORE: [hook]}))


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"top": {BEFORE: [NOTIFY]}, "enforce": False}, "hooks: .*enforce: false"),
        ({"pool": {BEFORE: [NOTIFY]}, "enforce": False}, r"workers\[0\].hooks: .*enforce: false"),
        ({"top": {BEFORE: [NOTIFY, NOTIFY]}}, "listed more than once"),
        (
            {"top": {BEFORE: [NOTIFY]}, "pool": {BEFORE: [NOTIFY | {"retries": 0}]}},
            r"notify is defined differently at hooks.beforeMachine\[0\]",
        ),
    ],
)
def test_config_fails_to_load_if_hooks_are_set_outside_enforce_mode_or_share_a_name(
    given: Any, error: str, tmp_path: Path
) -> None:
    with pytest.raises(SiteError, match=error):
        Site.load(written(tmp_path, **given))


def test_service_accounts_that_hooks_may_not_use_are_exactly_those_of_the_orchestrator(rich_site: Site) -> None:
    rich_site = rich_site.model_copy(update={"service_accounts": ("submitter",)})
    bound = {account for *_, holders in rbac.list_bound_roles(rich_site) for account in holders}
    assert bound | {STORAGE_ACCOUNT} == RESERVED_ACCOUNTS


@pytest.mark.thorough
def test_storage_steps_may_read_the_workflow_that_their_pods_name(site: Site) -> None:
    document = site.model_dump(by_alias=True) | {"enforce": True}
    site = Site.model_validate(document | {"storage": [{"kind": "rook", "disks": "wiped"}]})
    steps = [each for each in templates.build_templates(site) if each["name"].startswith("hook-")]
    assert {each["serviceAccountName"] for each in steps} == {STORAGE_ACCOUNT} <= RESERVED_ACCOUNTS
    assert all(WORKFLOW_ENV_VAR in [each["name"] for each in step["container"]["env"]] for step in steps)
    (role,) = (role for role in rbac.list_bound_roles(site) if STORAGE_ACCOUNT in role.service_account_names)
    assert (("workflows",), ("get",)) in [(rule.resources, rule.verbs) for rule in role.rules]


def test_service_accounts_of_hooks_get_access_to_workflowtaskresults_and_nothing_else(
    tmp_path: Path,
) -> None:
    site = Site.load(written(tmp_path, {BEFORE: [NOTIFY | {"serviceAccountName": "rook"}]}))
    created = {each["metadata"]["name"] for each in rbac.build_manifests(site) if each["kind"] == "ServiceAccount"}
    assert created - RESERVED_ACCOUNTS == {"capi-rollout-hook"}
    for account in ("rook", "capi-rollout-hook"):
        rules = [rule for _, _, rules, holders in rbac.list_bound_roles(site) if account in holders for rule in rules]
        assert [rule.resources for rule in rules] == [("workflowtaskresults",)]


def test_with_hooks_method_returns_a_copy_and_leaves_original_config_unchanged(site: Site) -> None:
    changed = site.with_hooks(after_rollout=[Hook(**NOTIFY)], cluster="default/homelab")
    assert parse_hooks(changed.own_parameters(changed.clusters[0])["hooks"]) == {"": {"afterRollout": ("notify",)}}
    assert not site.has_hooks


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"cluster": "other"}, "expected one of default/homelab"),
        ({"pool": "other"}, "lists no pool 'other'"),
        ({"after_machine": [3]}, "has no name"),
        ({"after_machine": Hook(**NOTIFY)}, "expected a list"),
    ],
)
def test_with_hooks_method_rejects_unknown_cluster_or_pool_and_invalid_hooks(
    given: Any, error: str, site: Site
) -> None:
    with pytest.raises(SiteError, match=error):
        site.with_hooks(**given)


def test_adding_hooks_from_python_raises_an_error_in_watch_mode(watch_site: Site) -> None:
    with pytest.raises(SiteError, match="enforce: false"):
        watch_site.with_hooks(before_machine=[Hook(**NOTIFY)])


def test_hooks_for_an_exempt_pool_are_rejected(site: Site) -> None:
    cluster = site.clusters[0].model_copy(update={"exempt": Exempt(control_plane=True)})
    with pytest.raises(SiteError, match=r"^with_hooks: pool \S+ is exempt, .*; remove the hooks"):
        site.model_copy(update={"clusters": (cluster,)}).with_hooks(
            after_machine=[Hook(**NOTIFY)], pool="control-plane"
        )


def test_top_level_run_parameter_error_suggests_moving_it_under_parameters(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match="repairAfter: unknown key here; move it under `parameters`"):
        Site.load(written(tmp_path, repairAfter="20m"))


@pytest.mark.thorough
def test_export_warns_if_a_hook_uses_a_placeholder_image(tmp_path: Path) -> None:
    code = "@script(image='registry.example.org/kubectl:1')\ndef hook(): pass\n@script()\ndef plain(): pass"
    path = written(tmp_path, {BEFORE: [MINE, NOTIFY, DRAIN, {"name": "plain", "python": "mine.py:plain"}]}, code)
    assert [line for line in export(path, tmp_path, check=True).placeholder.splitlines() if " hook " in line] == [
        "beforeMachine hook mine: image registry.example.org/kubectl:1 is a placeholder. Set your own in mine.py:hook."
    ]


def own_manifests(folder: Path, top: Any = None, **keys: Any) -> Site:
    infrastructure = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
    cluster = {"name": "lab", "infrastructure": infrastructure, **keys}
    return Site.load(written(folder, top, clusters=[cluster], defaults={}))


@pytest.mark.thorough
def test_pool_config_needs_only_a_name_if_the_clusters_manifests_are_not_generated(tmp_path: Path) -> None:
    storage = {"name": "storage", "soak": "5m", "hooks": {BEFORE: [NOTIFY]}}
    site = own_manifests(tmp_path, workers=[storage], controlPlane={"name": "cp", "hooks": {BEFORE: [DRAIN]}})
    parameters = site.own_parameters(site.clusters[0])
    assert set(parse_hooks(parameters["hooks"])) == {"control-plane", "workers/storage"}
    assert "workers/storage" in parameters["canary"]
    assert "workerOrder" not in parameters
    assert render_overlay(site).keys() == render_overlay(own_manifests(tmp_path, workers=[{"name": "a"}])).keys()
    assert not any("kind: MachineDeployment\nmetadata" in text for text in render_overlay(site).values())
    assert configured_sizes(site.clusters[0]) == {"control-plane": None, "storage": None}


def test_pool_version_and_replicas_are_required_if_export_generates_the_clusters_manifests(tmp_path: Path) -> None:
    with pytest.raises(SiteError) as caught:
        own_manifests(tmp_path, overlay="lab", controlPlane={"name": "cp"}, workers=[{"name": "A", "replicas": None}])
    for error in ("controlPlane.version: missing", "workers[0].replicas: missing", "workers[0].name: seen 'A'"):
        assert error in str(caught.value)


def test_config_is_invalid_if_an_after_machine_hook_needs_the_result_of_a_missing_before_machine_hook(
    tmp_path: Path,
) -> None:
    pool = {"name": "storage", "hooks": {BEFORE: [DRAIN]}}
    after = {"afterMachine": [DRAIN | {"inputs": ["prepared"]}]}
    with pytest.raises(SiteError, match="any unlisted pool of cluster lab has no beforeMachine hook"):
        templates.build_templates(own_manifests(tmp_path, after, workers=[pool], exempt={"controlPlane": True}))


@pytest.mark.thorough
def test_with_hooks_method_takes_the_control_plane_of_a_cluster_that_lists_no_pools(tmp_path: Path) -> None:
    infrastructure = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
    clusters = [{"name": "homelab", "infrastructure": infrastructure}]
    path = tmp_path / "rollout.yaml"
    path.write_text(yaml.safe_dump({"image": {"tag": "1"}, "enforce": True, "clusters": clusters}))
    site = Site.load(path).with_hooks(before_machine=[Hook(**NOTIFY)], pool="control-plane")
    assert parse_hooks(site.own_parameters(site.clusters[0])["hooks"]) == {"control-plane": {BEFORE: ("notify",)}}
    assert export(site, tmp_path).files
    with pytest.raises(SiteError, match=r"to its `workers` as \{name: md-0\}"):
        site.with_hooks(before_machine=[Hook(**NOTIFY)], pool="md-0")
    path.write_text(path.read_text() + "controlPlaneProvider: other\n")
    with pytest.raises(SiteError, match="only its workers have hooks"):
        Site.load(path).with_hooks(before_machine=[Hook(**NOTIFY)], pool="control-plane")


@pytest.mark.parametrize("phase", ["beforeRollout", BEFORE, "afterRollout"])
def test_after_storage_is_an_error_in_another_phase(tmp_path: Path, phase: str) -> None:
    with pytest.raises(SiteError, match="afterStorage is only for afterMachine hooks; remove it from notify"):
        Site.load(written(tmp_path, {phase: [NOTIFY | {"afterStorage": True}]}))
