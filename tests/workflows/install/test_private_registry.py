"""A pull Secret reaches every pod that runs the step image."""

from pathlib import Path

import pytest
from hera.workflows import Workflow

from guards.exits import Exit
from workflows import Site, pod_settings

pytestmark = pytest.mark.thorough
FLAG = ("--image-pull-secret", "no")  # a name that YAML would read as false
SECRETS = [{"name": "no"}]


def test_flag_reaches_runs_drills_and_the_users_own_steps(install, cluster):
    assert install(*FLAG, "--no-apply", "--yes").exit_code == 0
    config = Path("rollout.yaml")
    config.write_text(f"{config.read_text()}serviceAccounts: [guards]\n")
    site = Site.load(config)
    cluster.apply(site)
    templates = [item["spec"] for item in cluster.objects if item["kind"] == "WorkflowTemplate"]
    assert [template["imagePullSecrets"] for template in templates] == [SECRETS] * 3
    assert cluster.the("ServiceAccount", "capi-rollout-guards")["imagePullSecrets"] == SECRETS
    assert Workflow(name="mine", **pod_settings(site)).to_dict()["spec"]["imagePullSecrets"] == SECRETS


@pytest.mark.parametrize(
    ("namespace", "kind", "warns"),
    [
        pytest.param("argo", "kubernetes.io/dockerconfigjson", False, marks=pytest.mark.deep),
        ("argo", "Opaque", True),
        pytest.param("default", "kubernetes.io/dockerconfigjson", True, marks=pytest.mark.deep),
    ],
)
def test_unusable_secret_is_reported_before_the_question(install, cluster, namespace, kind, warns):
    metadata = {"name": "no", "namespace": namespace}
    cluster.objects.append({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": kind})
    assert ("[pull-secrets]" in install(*FLAG, "--no-apply").stderr) is warns


@pytest.mark.deep
def test_flag_must_agree_with_an_existing_config_file(run, install):
    run("init", "--image", "registry.test/lab/guards:1", *FLAG)
    result = install(*FLAG, "--image-pull-secret", "other", "--no-apply", "--yes")
    assert result.exit_code == Exit.USAGE
    assert "lacks the pull Secret other" in result.stderr


def test_invalid_name_is_refused(install):
    assert "--image-pull-secret is 'argo/pull'" in install("--image-pull-secret", "argo/pull").stderr
