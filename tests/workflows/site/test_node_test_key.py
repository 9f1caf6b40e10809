"""The key `preconditions.nodeTest`."""

import pytest
import yaml

from guards.flags import read_parameters
from tests.support.connect.sites import config
from workflows.site import SiteError, load
from workflows.site.sections.preconditions import NODE_TEST_IMAGE

DIGEST = f"@sha256:{'0' * 64}"


def load_with(folder, **preconditions):
    (folder / "rollout.yaml").write_text(yaml.safe_dump(config(preconditions=preconditions)))
    return load(folder / "rollout.yaml")


@pytest.mark.parametrize("value", [True, "python:3", f"registry.test:5000/python{DIGEST}", f"a.test/b:3.13{DIGEST}"])
def test_it_turns_on_the_wait_for_workloads_and_names_the_image(tmp_path, value):
    site = load_with(tmp_path, nodeTest=value)
    assert read_parameters({"clusterName": "homelab", **site.own_parameters(site.clusters[0])}).tests_nodes
    assert site.node_test_image_of(site.clusters[0]) == (NODE_TEST_IMAGE if value is True else value)


@pytest.mark.parametrize("key", ["nodeTest", "workloads"])
def test_it_is_off_only_by_an_explicit_false(tmp_path, key):
    site = load_with(tmp_path)
    assert site.node_test_image_of(site.clusters[0]) == NODE_TEST_IMAGE
    site = load_with(tmp_path, **{key: False})
    assert not read_parameters({"clusterName": "homelab", **site.own_parameters(site.clusters[0])}).tests_nodes
    assert site.node_test_image_of(site.clusters[0]) == ""


@pytest.mark.parametrize("value", ["true", "", "python", "a.test:5000/python", "python:3\n", 1, {"image": "python:3"}])
def test_another_value_is_rejected(tmp_path, value):
    with pytest.raises(SiteError, match=r"preconditions\.nodeTest: .*true, false, or an image"):
        load_with(tmp_path, nodeTest=value)


def test_it_needs_the_wait_for_workloads(tmp_path):
    with pytest.raises(SiteError, match="contradicts"):
        load_with(tmp_path, nodeTest=True, workloads=False)
