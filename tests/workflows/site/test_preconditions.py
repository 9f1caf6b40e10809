"""The key `preconditions` in the config file."""

import pytest

from guards.shared.preconditions import parse_preconditions
from guards.shared.workload_access import KUBECONFIGS_SECRET
from tests.support.site import only_line
from tests.workflows.site.test_canary import received, written
from workflows.manifests.checks import required_secret_names
from workflows.manifests.rbac import list_bound_roles
from workflows.site import SiteError, load
from workflows.site.strict import held_pools
from workflows.template import build

NONE = only_line()


def granted(folder, keys: str) -> set[tuple]:
    return {(name, rule) for name, _, rules, _ in list_bound_roles(load(written(folder, site=keys))) for rule in rules}


def test_preconditions_that_are_off_grant_the_runner_no_access_to_templates_or_secrets(tmp_path):
    parameters = received(build(load(written(tmp_path, site=NONE))))
    assert (parameters.preconditions, parameters.waive) == (parse_preconditions(""), ())
    rules = granted(tmp_path, NONE)
    assert [each for each in ("preconditions", "secrets") if each in repr(rules)] == []
    # These accounts cannot read TalosConfigs, so they tell by the template's owner whether a condition is stale.
    readers = {(name, rule.verbs) for name, rule in rules if "devmachinetemplates" in rule.resources}
    assert readers == {("capi-rollout-backstop", ("get",)), ("capi-rollout-drill", ("get",))}


def test_no_rbac_permission_is_exported_for_a_precondition_that_is_not_evaluated(tmp_path):
    assert granted(tmp_path, only_line(waive=["downgrade"])) == granted(tmp_path, NONE)
    assert granted(tmp_path, "enforce: false") == granted(tmp_path, f"{NONE}enforce: false")


def test_references_precondition_adds_only_the_rbac_verb_list_on_templates(tmp_path):
    new = granted(tmp_path, only_line(references=True)) - granted(tmp_path, NONE)
    assert {verb for _, rule in new for verb in rule.verbs} == {"list"}
    assert {each for _, rule in new for each in rule.resources} == {
        "devmachinetemplates",
        "talosconfigtemplates",
        "kubeadmconfigtemplates",
    }


def test_run_receives_enabled_preconditions_and_both_global_and_per_cluster_waivers(tmp_path):
    site = only_line(references=True, waive=["downgrade"])
    path = written(tmp_path, site=site, cluster="preconditions: {waive: [host-power/server-*]}")
    parameters = received(build(load(path)))
    assert (parameters.preconditions, parameters.waive) == (
        parse_preconditions("references"),
        ("downgrade", "host-power/server-*"),
    )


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
        (only_line(localVolumes=True), "localVolumes"),
        (NONE + "storage: [{kind: cloudnativepg, disks: kept}]", "storage"),
    ],
)
@pytest.mark.thorough
def test_the_volume_preconditions_get_the_read_only_kubeconfig_and_no_role(tmp_path, key, probes):
    site = load(written(tmp_path, site=key))
    assert (received(build(site)).preconditions, required_secret_names(site, include_checks=False)) == (
        parse_preconditions(probes),
        [KUBECONFIGS_SECRET],
    )
    assert "templates" not in repr(granted(tmp_path, key) - granted(tmp_path, NONE))


def test_with_local_volumes_strict_protection_holds_the_scale_down_of_every_pool(tmp_path):
    for enabled in (True, False):
        site = load(written(tmp_path, site=f"preconditions: {{localVolumes: {enabled}}}"))
        assert ("any" in held_pools(site, site.enforced[0])) == enabled
