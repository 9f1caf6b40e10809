"""TalosConfig specs with which a Sidero machine does not start, by the rule that says so, and some that are healthy."""

from typing import Any

SECRET = "hunter"
Spec = dict[str, Any]


def strategic(*patches: str, talos: str = "v1.12", **more: Any) -> Spec:
    return {"talosVersion": talos, "strategicPatches": list(patches), **more}


def operations(*each: tuple[str, str, Any], talos: str = "v1.11") -> Spec:
    return {"talosVersion": talos, "configPatches": [{"op": op, "path": at, "value": value} for op, at, value in each]}


def document(kind: str, body: str) -> str:
    return f"{{apiVersion: v1alpha1, kind: {kind}, {body}}}"


def file(verb: str, path: str) -> str:
    return f"machine: {{files: [{{op: {verb}, path: {path}, content: {SECRET}, permissions: 420}}]}}"


DISK = "machine: {install: {disk: /dev/sda}}"
ARGUMENTS = f"machine: {{install: {{extraKernelArgs: [key={SECRET}]}}}}"
LINK = document("LinkConfig", "name: eth0, up: true")
NAMED = {"hostname": {"source": "MachineName"}}

FAILING: dict[str, Spec] = {
    "unusable_spec": strategic(hostname={"source": "NodeName"}),
    "malformed_patch": strategic(f"machine: {{instal: {{disk: {SECRET}}}}}"),
    "json6902_on_several_documents": strategic(f"[{{op: add, path: /machine/token, value: {SECRET}}}]"),
    "conflicting_documents": strategic(f"machine: {{network: {{hostname: {SECRET}}}}}"),
    "hostname_beside_auto": strategic(document("HostnameConfig", f"hostname: {SECRET}")),
    "kernel_arguments": strategic(ARGUMENTS),
    "unwritable_file": strategic(file("create", f"/srv/{SECRET}")),
    "retired_installer": strategic("machine: {install: {image: 'ghcr.io/siderolabs/installer:v1.14.0'}}"),
    "too_new_for_the_installer": strategic(
        "machine: {install: {image: 'ghcr.io/siderolabs/installer:v1.12.6'}}",
        document("TCPProbeConfig", "name: a, endpoint: 'a:1'"),
    ),
}
"""Those that need no input but the spec."""

HEALTHY: dict[str, Spec] = {
    "no patch": {},
    "arguments before v1.12": strategic(ARGUMENTS, talos="v1.11"),
    "arguments without the image's": strategic(ARGUMENTS, "machine: {install: {grubUseUKICmdline: false}}"),
    "arguments deleted": strategic(ARGUMENTS, "machine: {install: {extraKernelArgs: {$patch: delete}}}"),
    "hostname with auto off": strategic(document("HostnameConfig", "hostname: a, auto: off")),
    "hostname with auto deleted": strategic(document("HostnameConfig", "hostname: a, auto: {$patch: delete}")),
    "hostname.source after a hostname": strategic(document("HostnameConfig", "hostname: a"), **NAMED),
    "hostname.source as a field": strategic(talos="v1.11", **NAMED),
    "hostname.source without the document": strategic(document("HostnameConfig", "$patch: delete"), talos="", **NAMED),
    "a file under /var": strategic(file("create", "/var/a"), file("append", "/var/a")),
    "the CRI's file": strategic(file("create", "/etc/cri/conf.d/20-customization.part")),
    "a static pod": strategic(file("create", "/etc/kubernetes/manifests/a.yaml")),
    "a file that Talos ships": strategic(file("overwrite", "/etc/nfsmount.conf")),
    "a file deleted again": strategic(file("create", "/a"), "machine: {files: [{path: /a, $patch: delete}]}"),
    "a file moved again": operations(
        ("add", "/machine/files", [{"op": "create", "path": "/a"}]), ("replace", "/machine/files/0/path", "/var/a")
    ),
    "a null value that the API server dropped": {
        "talosVersion": "v1.11",
        "configPatches": [{"op": "add", "path": "/machine/env"}],
    },
}
