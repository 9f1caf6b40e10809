"""Tests of `workloadRules`: what is refused, and how a hook gets its kubeconfig."""

from typing import Any

import pytest
from hera.workflows import Container, ContainerNode, ContainerSet, Resource, script
from pydantic import ValidationError

from tests.support.connect.sites import SCALE, hook, hooks, site
from workflows import Hook, Site, SiteError, workflow_template

REFUSED = {
    "apiGroups": {"wildcard": ["*", "*.io"], "expected an API group": ["apps/v1", "Apps", "apps\n"]},
    "resources": {
        "wildcard": ["*", "*/scale", "pods/*"],
        "Secrets and tokens": ["secrets", "Secret", "secrets.v1", "secrets/status", "serviceaccounts/token"],
        "expected a resource": [" secrets", "secrets\n", "pods,secrets", "ſecrets", "", "a/b/c"],
    },
    "verbs": {
        "wildcard": ["*"],
        "rights of other accounts": ["bind", "Escalate", "impersonate", "impersonate-on:user-info:list"],
        "expected a verb": [" bind", "get,bind", "GET", ""],
    },
    "resourceNames": {"wildcard": ["web-*"]},
}


@pytest.mark.parametrize(
    ("key", "value", "why"),
    [(key, value, why) for key, cases in REFUSED.items() for why, values in cases.items() for value in values],
)
def test_rule_is_refused_in_any_spelling(key: str, value: str, why: str) -> None:
    with pytest.raises(ValidationError, match=why):
        site(hooks=hooks(SCALE, SCALE | {key: ["get", value]}))


@pytest.mark.parametrize("changed", [{"verbs": []}, {"verbs": "get"}, {"nonResourceURLs": ["/metrics"]}])
def test_malformed_rule_is_refused(changed: dict[str, Any]) -> None:
    with pytest.raises(ValidationError):
        site(hooks=hooks(SCALE | changed))


def test_template_ref_cannot_have_rules() -> None:
    with pytest.raises(ValueError, match="cannot apply to a templateRef"):
        Hook(name="drain", template_ref={"name": "ops", "template": "drain"}, workload_rules=[SCALE])


@script()
def drain(node: str) -> None:
    print(node)


def template_of(found: Site) -> dict[str, Any]:
    (template,) = (each for each in workflow_template(found)["spec"]["templates"] if each["name"].startswith("hook-"))
    return template


def with_python(code: object) -> Site:
    return site().with_hooks(before_machine=[Hook(name="drain", python=code, workload_rules=[SCALE])])


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["container", "script", "containerSet"])
def test_hook_must_mount_the_kubeconfig_of_the_runs_cluster_and_no_other(kind: str) -> None:
    code = {"script": drain, "containerSet": ContainerSet(name="a", containers=[ContainerNode(name="main", image="a")])}
    template = template_of(with_python(code[kind]) if kind in code else site(hooks=hooks(SCALE)))
    (container,), (volume,) = template[kind].get("containers", [template[kind]]), template["volumes"]
    key = "{{workflow.parameters.clusterNamespace}}.{{workflow.parameters.clusterName}}"
    secret = {"secretName": "capi-rollout-hook-before-machine-drain", "items": [{"key": key, "path": "kubeconfig"}]}
    assert volume["secret"] == secret
    (mount,) = (each for each in container["volumeMounts"] if each["name"] == volume["name"])
    assert {"name": "KUBECONFIG", "value": f"{mount['mountPath']}/kubeconfig"} in container["env"]


@pytest.mark.thorough
def test_hook_without_rules_gets_no_kubeconfig() -> None:
    assert "kubeconfig" not in str(template_of(site(hooks={"beforeMachine": [hook()]}))).lower()


@pytest.mark.thorough
def test_hook_that_cannot_take_the_kubeconfig_is_refused() -> None:
    own = hook(SCALE) | {"container": {"image": "a", "env": [{"name": "KUBECONFIG", "value": "/mine"}]}}
    with pytest.raises(ValidationError, match="remove it from env"):
        site(hooks={"beforeMachine": [own]})
    with pytest.raises(SiteError, match="beforeMachine hook drain: it sets KUBECONFIG"):
        workflow_template(with_python(Container(name="a", env={"KUBECONFIG": "/mine"})))
    with pytest.raises(SiteError, match="no container of its own"):
        workflow_template(with_python(Resource(name="a", action="get", manifest="kind: Pod")))
