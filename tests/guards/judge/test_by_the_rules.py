"""Bad commits that the manual says `verify` refuses, each beside healthy neighbours that must pass.

The kinds are the configuration as the node gets it, versions that must agree, and images. A guess may only warn.
"""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from workflows import SiteError, export
from workflows.cli import app

ROOT = Path(__file__).parents[3]
DISK = {"machine": {"install": {"disk": "/dev/vdb"}}}
JSON_DISK = {"configPatches": [{"op": "add", "path": "/machine/install/disk", "value": "/dev/vdb"}]}
LINK = {"apiVersion": "v1alpha1", "kind": "LinkConfig", "name": "eno2", "mtu": 9000}
NAME = {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "hostname": "rack-7"}
NAMED = {"hostname": {"source": "MachineName"}}


def install(**keys: Any) -> Any:
    return {"machine": {"install": keys}}


def installer(tag: str) -> Any:
    return install(image=f"ghcr.io/siderolabs/installer:{tag}")


def file(path: str, op: str) -> Any:
    return {"machine": {"files": [{"path": path, "op": op, "content": "x", "permissions": 420}]}}


def kubelet(image: str) -> Any:
    return {"machine": {"kubelet": {"image": image}}}


def errors(
    folder: Path,
    patches: Any = (),
    version: str = "v1.33.4",
    talos: str | None = "v1.12",
    config: Any = None,
    server_class: Any = None,
    server: Any = None,
    provider: str = "",
) -> list[str]:
    """Verify the example's handwritten objects and pools with the given workers' settings, and return the errors."""
    paths = sorted((ROOT / "overlay/management/homelab").glob("*.yaml"))
    objects = [o for path in paths for o in yaml.load_all(path.read_text(), yaml.CSafeLoader) if "metadata" in o]
    last = {each["kind"]: each["spec"] for each in objects}
    last["TalosControlPlane"]["version"] = last["MachineDeployment"]["template"]["spec"]["version"] = version
    last["TalosControlPlane"]["controlPlaneConfig"]["controlplane"] = {"generateType": "controlplane"}
    bootstrap = {"generateType": "worker", "strategicPatches": [yaml.safe_dump(each) for each in patches]}
    last["TalosConfigTemplate"]["template"]["spec"] = (
        bootstrap | ({"talosVersion": talos} if talos else {}) | (config or {})
    )
    if server_class is not None:
        del last["ServerClass"]["strategicPatches"]
        last["ServerClass"].update(server_class)
    if server is not None:
        metadata = {"name": "s1", "labels": {"homelab/pool": "workers"}}
        spec = {"accepted": True} | server
        objects.append(
            {"apiVersion": "metal.sidero.dev/v1alpha2", "kind": "Server", "metadata": metadata, "spec": spec}
        )
    if provider:
        image = f"ghcr.io/siderolabs/cluster-api-talos-controller:{provider}"
        metadata = {"name": "cabpt-controller-manager", "namespace": "cabpt-system"}
        spec = {"template": {"spec": {"containers": [{"name": "manager", "image": image}]}}}
        objects.append({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
    (folder / "all.yaml").write_text(yaml.dump_all(objects, Dumper=yaml.CSafeDumper))
    result = CliRunner().invoke(app, ["verify", str(folder), "-o", "json"])
    found = [f"{f['object']}: {f['text']}" for f in json.loads(result.stdout)["findings"] if f["level"] == "error"]
    assert result.exit_code == (3 if found else 0)
    return found


def strategic(patch: Any) -> Any:
    return {"strategicPatches": [yaml.safe_dump(patch)]}


# Each of these can be written in rollout.yaml too. The second value is what the error must name, or None if healthy.
POOLS: dict[str, tuple[dict[str, Any], str | None]] = {
    "plain": ({}, None),
    "arguments-with-uki": (
        {"patches": [install(extraKernelArgs=["nosmt"], grubUseUKICmdline=True)]},
        "extraKernelArgs",
    ),
    "arguments-with-default-uki": ({"patches": [install(extraKernelArgs=["nosmt"])]}, "extraKernelArgs"),
    "arguments-without-uki": (
        {"patches": [install(extraKernelArgs=["nosmt"]), install(grubUseUKICmdline=False)]},
        None,
    ),
    "arguments-before-uki": ({"patches": [install(extraKernelArgs=["nosmt"])], "talos": "v1.11"}, None),
    "create-in-opt": ({"patches": [file("/opt/motd", "create")]}, "outside /var"),
    "create-in-var": ({"patches": [file("/var/motd", "create")]}, None),
    "create-static-pod": ({"patches": [file("/etc/kubernetes/manifests/a.yaml", "create")]}, None),
    "append-in-etc": ({"patches": [file("/etc/hosts", "append")]}, None),
    "unknown-op": ({"patches": [file("/var/motd", "write")]}, "write"),
    "unknown-key": ({"patches": [{"machine": {"sysctl": {"a": "1"}}}]}, "sysctl"),
    "old-host-name": ({"patches": [{"machine": {"network": {"hostname": "rack-7"}}}]}, "hostname"),
    "old-host-name-in-time": ({"patches": [{"machine": {"network": {"hostname": "rack-7"}}}], "talos": "v1.11"}, None),
    "host-name-with-auto": ({"patches": [NAME]}, "auto"),
    "host-name-without-auto": ({"patches": [NAME | {"auto": "off"}]}, None),
    "kubernetes-too-new": ({"patches": [installer("v1.10.5")], "talos": "v1.10", "version": "v1.34.1"}, "1.34"),
    "kubernetes-newest": ({"patches": [installer("v1.10.5")], "talos": "v1.10"}, None),
    "kubernetes-too-old": ({"patches": [installer("v1.13.2")], "version": "v1.29.3"}, "1.29"),
    "contract-newer-than-installer": ({"patches": [installer("v1.11.3")]}, "1.11"),
    "contract-older-than-installer": ({"patches": [installer("v1.13.2")]}, None),
    "last-installer-wins": ({"patches": [installer("v1.9.1"), installer("v1.12.4")]}, None),
    "old-installer-with-digest": ({"patches": [installer("v1.9.1@sha256:" + "ab" * 32)], "talos": "v1.9"}, "1.33"),
    "installer-with-own-numbers": ({"patches": [install(image="registry.example.org/os/build:v1.2.0")]}, None),
    "installer-of-unknown-talos": (
        {"patches": [install(image="factory.talos.dev/metal-installer/" + "ab" * 32 + ":v1.19.0")]},
        None,
    ),
    "no-patch-number": ({"version": "v1.33"}, "1.33"),
    "release-candidate": ({"version": "v1.34.0-rc.1"}, None),
    "image-with-empty-tag": ({"patches": [kubelet("registry.example.org/kubelet:")]}, "kubelet"),
    "image-with-space": ({"patches": [install(image="registry.example.org/os: v1.12.4")]}, "not a valid image"),
    "image-with-port": ({"patches": [kubelet("registry.example.org:5000/kubelet:v1.33.4")]}, None),
}
TREES: dict[str, tuple[dict[str, Any], str | None]] = {
    "source-without-contract": ({"config": NAMED, "talos": None, "provider": "v0.6.12"}, "hostname"),
    "source-with-contract": ({"config": NAMED, "provider": "v0.6.12"}, None),
    "source-with-old-contract": ({"config": NAMED, "talos": "v1.10"}, None),
    "source-with-old-provider": ({"config": NAMED, "talos": None, "provider": "v0.6.9"}, None),
    "document-newer-than-provider": ({"patches": [LINK], "talos": "v1.10", "provider": "v0.6.9"}, "LinkConfig"),
    "document-known-to-provider": ({"patches": [LINK], "provider": "v0.6.11"}, None),
    "provider-of-unknown-version": ({"patches": [LINK], "provider": "nightly"}, None),
    "class-json-on-documents": ({"server_class": JSON_DISK}, "ServerClass"),
    "class-json-on-one-document": ({"server_class": JSON_DISK, "talos": "v1.11"}, None),
    "class-json-after-added-document": (
        {"server_class": JSON_DISK, "talos": "v1.11", "patches": [LINK]},
        "ServerClass",
    ),
    "server-json-on-documents": ({"server": JSON_DISK}, "s1"),
    "server-creates-file": ({"server": strategic(file("/usr/motd", "create"))}, "Server s1"),
    "server-repairs-pool": (
        {
            "server": strategic(install(grubUseUKICmdline=False)),
            "server_class": strategic(install(disk="/dev/vdb", extraKernelArgs=["nosmt"], grubUseUKICmdline=False)),
        },
        None,
    ),
    "class-names-old-installer": (
        {"server_class": strategic(install(disk="/dev/vdb", image="ghcr.io/siderolabs/installer:v1.9.1"))},
        "1.9",
    ),
    "no-disk": ({"server_class": {}, "server": {}}, "disk"),
    "disk-on-server": ({"server_class": {}, "server": strategic(DISK)}, None),
    "disk-by-selector": ({"server_class": {}, "server": {}, "patches": [install(diskSelector={"type": "nvme"})]}, None),
    "disk-on-unseen-servers": ({"server_class": {}}, None),
}


@pytest.mark.parametrize("name", POOLS | TREES)
def test_verify(tmp_path: Path, name: str) -> None:
    commit, cause = (POOLS | TREES)[name]
    found = errors(tmp_path, **commit)
    assert cause in "\n".join(found) if cause else not found, found


EXPORTED = ("plain", "unknown-key", "kubernetes-too-new", "kubernetes-newest", "image-with-empty-tag")


@pytest.mark.parametrize(
    "name", [*EXPORTED, *(pytest.param(name, marks=pytest.mark.deep) for name in POOLS if name not in EXPORTED)]
)
@pytest.mark.thorough
def test_export(tmp_path: Path, name: str) -> None:
    commit, cause = POOLS[name]
    site = yaml.load((ROOT / "tests/support/defaults/rollout.yaml").read_text(), yaml.CSafeLoader) | {"enforce": False}
    site["defaults"] = {"version": commit.get("version", "v1.33.4"), "talosVersion": commit.get("talos", "v1.12")}
    site["clusters"][0]["workers"][0]["strategicPatches"] = commit.get("patches", [])
    path = tmp_path / "rollout.yaml"
    path.write_text(yaml.safe_dump(site))
    if cause:
        with pytest.raises(SiteError, match=cause):
            export(path, tmp_path, check=True)
    else:
        assert export(path, tmp_path, check=True).files
