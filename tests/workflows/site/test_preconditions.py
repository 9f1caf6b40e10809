"""The key `preconditions` in the config file."""

import pytest

from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.workflows.site.test_canary import received, written
from workflows.manifests.checks import required_secret_names
from workflows.manifests.rbac import list_bound_roles
from workflows.site import SiteError, load
from workflows.site.strict import held_pools
from workflows.template import build

ENFORCE = "enforce: true\n"


def granted(folder, keys: str) -> set[tuple]:
    return {(name, rule) for name, _, rules, _ in list_bound_roles(load(written(folder, site=keys))) for rule in rules}


def test_config_without_preconditions_enables_none_and_grants_no_access_to_templates_or_secrets(tmp_path):
    parameters = received(build(load(written(tmp_path, site=ENFORCE))))
    assert (parameters.preconditions, parameters.waive) == ("", ())
    rules = repr(granted(tmp_path, ENFORCE))
    assert [each for each in ("preconditions", "devmachinetemplates", "secrets") if each in rules] == []


@pytest.mark.parametrize(
    ("mode", "key"), [(ENFORCE, "{references: false}"), (ENFORCE, "{waive: [downgrade]}"), ("", "{references: true}")]
)
def test_no_rbac_permission_is_exported_for_a_precondition_that_is_not_evaluated(tmp_path, mode, key):
    assert granted(tmp_path, f"{mode}preconditions: {key}") == granted(tmp_path, mode)


def test_references_precondition_adds_only_the_rbac_verb_list_on_templates(tmp_path):
    new = granted(tmp_path, f"{ENFORCE}preconditions: {{references: true}}") - granted(tmp_path, ENFORCE)
    assert {verb for _, rule in new for verb in rule.verbs} == {"list"}
    assert {each for _, rule in new for each in rule.resources} == {"devmachinetemplates", "talosconfigtemplates"}


def test_run_receives_enabled_preconditions_and_both_global_and_per_cluster_waivers(tmp_path):
    site = f"{ENFORCE}preconditions: {{references: true, waive: [downgrade]}}"
    path = written(tmp_path, site=site, cluster="preconditions: {waive: [host-power/server-*]}")
    parameters = received(build(load(path)))
    assert (parameters.preconditions, parameters.waive) == ("references", ("downgrade", "host-power/server-*"))


@pytest.mark.parametrize(("level", "line"), [("site", 2), ("cluster", 6)])
@pytest.mark.parametrize("waiver", ["minorskip", "quorum", "*", "downgrade/", "downgrade,minor-skip", "downgrade/a b"])
def test_invalid_waiver_gives_an_error_that_shows_its_line_and_lists_the_rules_that_can_be_waived(
    tmp_path, waiver, level, line
):
    with pytest.raises(SiteError, match=rf"rollout.yaml:{line}: \S*preconditions.waive") as error:
        load(written(tmp_path, **{level: f"preconditions: {{waive: ['{waiver}']}}"}))
    assert waiver in str(error.value)
    assert "kubelet-skew" in str(error.value)


@pytest.mark.parametrize(
    ("key", "probes"),
    [
        ("preconditions: {localVolumes: true}", "localVolumes"),
        ("storage: [{kind: cloudnativepg, disks: kept}]", "storage"),
    ],
)
@pytest.mark.thorough
def test_the_volume_preconditions_get_the_read_only_kubeconfig_and_no_role(tmp_path, key, probes):
    site = load(written(tmp_path, site=ENFORCE + key))
    assert (received(build(site)).preconditions, required_secret_names(site, include_checks=False)) == (
        probes,
        [KUBECONFIGS_SECRET],
    )
    assert "templates" not in repr(granted(tmp_path, ENFORCE + key) - granted(tmp_path, ENFORCE))


def test_with_local_volumes_strict_protection_holds_the_scale_down_of_every_pool(tmp_path):
    for enabled in (True, False):
        site = load(written(tmp_path, site=f"{ENFORCE}protect: strict\npreconditions: {{localVolumes: {enabled}}}"))
        assert ("any" in held_pools(site, site.enforced[0])) == enabled
