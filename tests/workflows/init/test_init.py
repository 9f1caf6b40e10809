"""Tests of `init`: the config file that it generates from a simulated cluster or from flags, and its export."""

import copy
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from ci.cluster.settings import pins
from guards.exits import Exit
from tests.support.cli.fakeapi import kubeconfig, not_found, status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from workflows.init import management
from workflows.manifests.talosctl_image import talosctl_image
from workflows.site import load

BUSES = "/apis/argoproj.io/v1alpha1/namespaces/argo/eventbus"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
POLICY = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/capi-rollout"
CLUSTERS, DEPLOYMENTS = (f"/apis/cluster.x-k8s.io/v1beta2/{kind}" for kind in ("clusters", "machinedeployments"))
CONTROL_PLANES = "/apis/controlplane.cluster.x-k8s.io/v1alpha3/taloscontrolplanes"
ESTABLISHED = {"status": {"conditions": [{"type": "Established", "status": "True"}]}}
FLAGS = ("init", "--cluster", "lab", "--machines", "v1beta2/DevMachine")


@pytest.fixture
def cluster() -> Iterator[Installation]:
    installed = Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))
    yield installed
    installed.close()


@pytest.fixture
def init(run: Run, cluster: Installation, folder: Path) -> Run:
    """Return a function that runs `init` against the simulated cluster, in a folder without a config file."""
    (folder / "rollout.yaml").unlink()
    file = kubeconfig(folder / "config", cluster.url)
    return lambda *argv: run("init", "--kubeconfig", str(file), *argv)


@pytest.mark.thorough
def test_init_generates_config_from_live_cluster_using_only_reads(
    init: Run, run: Run, cluster: Installation, folder: Path
) -> None:
    cluster.the("EventBus", "default")["metadata"]["name"] = "rollouts"
    result = init()
    assert result.exit_code == 0, result.output
    assert "rollout.yaml: homelab. Next:" in result.stderr, result.output
    site = load(folder / "rollout.yaml")
    (homelab,) = site.clusters
    assert (homelab.namespace, homelab.name, homelab.overlay) == ("default", "homelab", None)
    (machines,) = homelab.infrastructure
    assert (machines.version, machines.machines) == ("v1alpha3", "MetalMachine")
    assert site.events.enabled is True
    assert site.events.event_bus.name == "rollouts"
    assert all(request.startswith("GET ") or "/selfsubjectaccessreviews" in request for request in cluster.seen)
    assert run("export").exit_code == 0


@pytest.mark.deep
def test_init_includes_a_cluster_without_workers(init: Run, run: Run, cluster: Installation, folder: Path) -> None:
    edit(cluster, DEPLOYMENTS, list.clear)
    result = init()
    assert result.exit_code == 0, result.output
    assert [each.name for each in load(folder / "rollout.yaml").clusters] == ["homelab"]
    assert run("export").exit_code == 0


@pytest.mark.thorough
def test_init_disables_events_if_argo_events_is_not_installed(init: Run, cluster: Installation, folder: Path) -> None:
    cluster.replies[BUSES] = not_found("")
    assert init().exit_code == 0
    assert load(folder / "rollout.yaml").events.enabled is False


@pytest.mark.thorough
def test_init_refuses_nonexistent_cluster_and_writes_no_file(init: Run, folder: Path) -> None:
    result = init("--cluster", "lab")
    assert result.exit_code == Exit.REFUSED
    assert "default/homelab: left out" in result.stderr
    assert not (folder / "rollout.yaml").exists()


def test_init_works_offline_from_flags(run: Run, folder: Path) -> None:
    assert run(*FLAGS, "--site", "new.yaml", "-n", "runs").exit_code == 0
    site = load(folder / "new.yaml")
    assert (site.argo.namespace, site.clusters[0].name) == ("runs", "lab")
    assert site.clusters[0].infrastructure[0].templates == "DevMachineTemplate"


def test_init_never_overwrites_config_or_writes_an_invalid_one(run: Run, folder: Path) -> None:
    before = (folder / "rollout.yaml").read_text()
    result = run(*FLAGS)
    assert result.exit_code == Exit.REFUSED
    assert "rollout.yaml already exists" in result.stderr
    assert (folder / "rollout.yaml").read_text() == before
    result = run("init", "--cluster", "Lab", "--machines", "v1beta2/DevMachine", "--site", "new.yaml")
    assert result.exit_code == Exit.USAGE
    assert "clusters[0].name" in result.stderr
    assert not (folder / "new.yaml").exists()
    assert run("init", "--machines", "DevMachine").exit_code == Exit.USAGE


def edit(cluster: Installation, path: str, change: Callable[[list[Any]], object]) -> None:
    """Apply `change` to the items that the fake API server returns for the all-namespaces list at `path`."""
    code, listed = copy.deepcopy(cluster.answer("GET", f"{path}?limit=500", None))
    change(listed["items"])
    cluster.replies[path] = code, listed


@pytest.mark.deep
def test_init_disables_the_argo_events_trigger_if_no_event_bus_exists(
    init: Run, cluster: Installation, folder: Path
) -> None:
    cluster.remove("EventBus", "default")
    assert "no EventBus" in init().stderr
    assert load(folder / "rollout.yaml").events.enabled is False


@pytest.mark.deep
def test_init_uses_argo_controllers_namespace_for_runs_if_namespace_argo_does_not_exist(
    init: Run, cluster: Installation, folder: Path
) -> None:
    cluster.remove("Namespace", "argo")
    assert init().exit_code == 0
    assert load(folder / "rollout.yaml").argo.namespace == "programs"


@pytest.mark.deep
@pytest.mark.parametrize("image", ["localhost:5000/guards:1.0", f"quay.io/me/guards:v2@sha256:{'a' * 64}"])
def test_init_writes_the_image_flag_to_the_config_without_a_placeholder_warning(
    run: Run, folder: Path, image: str
) -> None:
    assert "placeholder" not in run(*FLAGS, "--site", "new.yaml", "--image", image).stderr
    assert load(folder / "new.yaml").image.reference == image
    assert "placeholder" not in run("export", "--site", "new.yaml").stderr


@pytest.mark.parametrize("image", ["", "guards:1", "localhost:5000/guards", "a.io/b:1@sha256:0", "a.io/b\nc: d:1"])
def test_a_malformed_image_is_refused(run: Run, folder: Path, image: str) -> None:
    assert run(*FLAGS, "--site", "new.yaml", "--image", image).exit_code == Exit.USAGE
    assert not (folder / "new.yaml").exists()


@pytest.mark.thorough
def test_init_and_export_warn_that_the_default_image_is_a_placeholder(run: Run) -> None:
    assert "placeholder" in run(*FLAGS, "--site", "new.yaml").stderr
    assert "placeholder" in run("export", "--site", "new.yaml").stderr


def test_init_keeps_names_that_look_like_numbers_or_booleans_as_strings(run: Run, folder: Path) -> None:
    assert run("init", "--cluster", "2024/no", "--machines", "v1beta2/DevMachine", "--site", "new.yaml").exit_code == 0
    assert [(each.namespace, each.name) for each in load(folder / "new.yaml").clusters] == [("2024", "no")]


@pytest.mark.thorough
def test_init_reports_and_omits_a_cluster_that_it_does_not_support(
    init: Run, cluster: Installation, folder: Path
) -> None:
    other = {"metadata": {"name": "old", "namespace": "default"}, "spec": {"controlPlaneRef": {"kind": "Kubeadm"}}}
    edit(cluster, CLUSTERS, lambda items: items.append(items[0] | other))
    assert re.search("default/old: left out: .*Kubeadm", init().stderr)
    assert [each.name for each in load(folder / "rollout.yaml").enforced] == ["homelab"]
    assert load(folder / "rollout.yaml").protect is True


@pytest.mark.deep
@pytest.mark.parametrize(
    ("talos_version", "os_image", "tag"),
    [
        ("v1.5", "", "v1.12.6"),
        ("v1.99", "", "v1.12.6"),
        ("v1.13", "", "v1.13.0"),
        ("v1.5", "Talos (v1.11.3)", "v1.12.6"),
        ("v1.13.4", "Talos (v1.12.9)", "v1.13.4"),
    ],
)
def test_init_picks_talosctl_tag_from_newest_known_talos_version_in_the_cluster_or_a_default(
    init: Run, cluster: Installation, folder: Path, talos_version: str, os_image: str, tag: str
) -> None:
    config = {"controlPlaneConfig": {"controlplane": {"talosVersion": talos_version}}}
    edit(cluster, CONTROL_PLANES, lambda items: items[0]["spec"].update(config))
    machine = {
        "metadata": {"name": "a", "namespace": "default", "labels": {"cluster.x-k8s.io/cluster-name": "homelab"}},
        "status": {"nodeInfo": {"osImage": os_image}},
    }
    edit(cluster, "/apis/cluster.x-k8s.io/v1beta2/machines", lambda items: items.__setitem__(slice(None), [machine]))
    assert init().exit_code == 0
    image = talosctl_image(load(folder / "rollout.yaml"))
    assert image is not None
    assert image.reference == f"ghcr.io/siderolabs/talosctl:{tag}"


@pytest.mark.parametrize(("provider", "tag"), [("talos-community", pins()["TALOSCTL_VERSION"]), ("kubeadm", None)])
def test_init_configures_a_talosctl_image_only_for_talos_clusters(
    run: Run, folder: Path, provider: str, tag: str | None
) -> None:
    assert run(*FLAGS, "--site", "new.yaml", "--provider", provider).exit_code == 0
    image = talosctl_image(load(folder / "new.yaml"))
    assert (image and image.tag) == tag


def old_provider(cluster: Installation) -> None:
    (container,) = cluster.the("Deployment", "cacppt")["spec"]["template"]["spec"]["containers"]
    container["image"] = container["image"].replace("0.5.13", "0.5.12")


UNGATEABLE: dict[str, Callable[[Installation], object]] = {
    "0.5.12": old_provider,
    "1.30": lambda cluster: cluster.replies.update({POLICY: not_found("")}),
    "replicas": lambda cluster: edit(cluster, CONTROL_PLANES, lambda items: items[0]["spec"].update(replicas=1)),
}


@pytest.mark.thorough
@pytest.mark.parametrize("reason", UNGATEABLE)
def test_cluster_that_cannot_be_gated_is_refused_with_what_it_lacks(
    init: Run, cluster: Installation, folder: Path, reason: str
) -> None:
    UNGATEABLE[reason](cluster)
    result = init("--install-crd")
    assert result.exit_code == Exit.REFUSED
    assert re.search(f"default/homelab: .*{reason}", result.stderr)
    assert "enforce: false" in result.stderr
    assert [path.name for path in folder.iterdir()] == ["config"]
    assert all(request.startswith("GET ") or "/selfsubjectaccessreviews" in request for request in cluster.seen)


def test_offline_init_writes_a_provider_only_if_it_is_given(run: Run, folder: Path) -> None:
    assert run(*FLAGS, "--site", "new.yaml").exit_code == 0
    config = yaml.safe_load((folder / "new.yaml").read_text())
    assert (set(config), set(config["clusters"][0])) == ({"image", "clusters"}, {"name", "namespace", "infrastructure"})


def printed_edits(stderr: str) -> list[Any]:
    return [yaml.safe_load(each) for each in re.findall(r"^  spec:\n(?:   .*\n)+", stderr, re.MULTILINE)]


@pytest.mark.thorough
def test_init_prints_required_rollout_strategy_changes_only_for_pools_that_need_them(
    init: Run, cluster: Installation
) -> None:
    assert printed_edits(init("--site", "first.yaml").stderr) == []
    edit(cluster, CONTROL_PLANES, lambda items: items[0]["spec"].pop("rolloutStrategy"))
    edit(cluster, DEPLOYMENTS, lambda items: items[0]["spec"].pop("rollout"))
    workers = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}
    assert printed_edits(init().stderr) == [
        {"spec": {"rolloutStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 0}}}},
        {"spec": {"rollout": {"strategy": workers}}},
    ]


@pytest.mark.deep
def test_init_suggests_a_valid_exempt_setting_for_a_pool_with_an_unsupported_strategy(
    init: Run, run: Run, cluster: Installation, folder: Path
) -> None:
    edit(cluster, DEPLOYMENTS, lambda items: items[0]["spec"].pop("rollout"))
    (offer,) = (line[line.index("exempt: ") :] for line in init().stderr.splitlines() if "exempt: " in line)
    site = yaml.safe_load((folder / "rollout.yaml").read_text())
    site["clusters"][0] |= yaml.safe_load(offer)
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site))
    assert (site["clusters"][0]["exempt"], run("export").exit_code) == ({"machineDeployments": ["homelab-workers"]}, 0)


@pytest.mark.thorough
def test_install_kustomization_is_not_exported_if_init_finds_no_rollout_permit_crd(
    init: Run, run: Run, cluster: Installation, folder: Path
) -> None:
    """Without the RolloutPermit CRD, applying overlay/install would create a policy binding without
    its RolloutPermit.
    """
    cluster.remove("CustomResourceDefinition", "rolloutpermits")
    assert (init().exit_code, run("export").exit_code) == (0, 0)
    assert not (folder / "overlay/install").exists()


@pytest.mark.thorough
def test_install_crd_does_not_modify_established_crd(init: Run, cluster: Installation, folder: Path) -> None:
    cluster.the("CustomResourceDefinition", "rolloutpermits").update(ESTABLISHED)
    assert init("--install-crd").exit_code == 0
    assert load(folder / "rollout.yaml").bundle
    assert all(request.startswith("GET ") or "/selfsubjectaccessreviews" in request for request in cluster.seen)


@pytest.mark.thorough
@pytest.mark.parametrize("established", [True, False])
def test_install_crd_succeeds_only_once_crd_is_established(
    init: Run, cluster: Installation, folder: Path, monkeypatch: pytest.MonkeyPatch, established: bool
) -> None:
    exported = cluster.the("CustomResourceDefinition", "rolloutpermits")
    cluster.objects.remove(exported)
    answer = cluster.answer

    def with_create(method: str, path: str, body: Any) -> tuple[int, Any]:
        if method != "POST":
            return answer(method, path, body)
        cluster.objects.append(body | (ESTABLISHED if established else {}))
        return 201, body

    monkeypatch.setattr(cluster, "answer", with_create)
    monkeypatch.setattr(management, "MAX_POLLS", 2)
    monkeypatch.setattr(management, "POLL_SECONDS", 0)
    assert (init("--install-crd").exit_code == 0) is established
    assert (folder / "rollout.yaml").exists() is established
    assert cluster.the("CustomResourceDefinition", "rolloutpermits")["spec"] == exported["spec"]


@pytest.mark.thorough
def test_init_writes_no_config_file_if_the_user_may_not_create_the_crd(
    init: Run, cluster: Installation, folder: Path
) -> None:
    cluster.remove("CustomResourceDefinition", "rolloutpermits")
    cluster.replies[CRDS] = status(403, "forbidden")
    assert init("--install-crd").exit_code == Exit.FORBIDDEN
    assert not (folder / "rollout.yaml").exists()


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
def test_init_lets_runs_apply_the_rules_for_templates_and_images(run: Run, folder: Path, provider: str) -> None:
    assert run(*FLAGS, "--site", "new.yaml", "--provider", provider).exit_code == 0
    enabled = load(folder / "new.yaml").preconditions
    assert enabled.references is True
    assert enabled.images is True
