"""`${NAME}` is a placeholder only where something may substitute it."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.export.fixtures import tool  # noqa: F401 - the fixture
from tests.support.verify.trees import CLUSTER, application, flux, said, written

UNREADABLE = ", postBuild: {substituteFrom: [{kind: Secret, name: settings}]}"
DISK = "machine: {install: {disk: /dev/sda}}"
PATCHED = ", patches: [{target: {kind: Cluster}, patch: '[{op: add, path: /spec/a, value: \"${A}\"}]'}]"
APPLIERS = {
    "Argo CD": (application(), False),
    "Flux": (flux("lab", "lab"), False),
    "Argo CD with a plugin": (application(more="    plugin: {name: envsubst}\n"), True),
    "Flux with an unreadable source": (flux("lab", "lab", UNREADABLE), True),
    "Flux with variables in its own patches": (flux("lab", "lab", PATCHED), True),
    "unknown": ("", True),
}
VARIABLES = {
    "talos-patch": CLUSTER.replace("generateType: worker", "generateType: ${TYPE}"),
    "talos-version": CLUSTER.replace("talosVersion: v1.13", "talosVersion: ${TALOS}"),
    "version-skew": CLUSTER.replace("v1.36.1", "${VERSION}"),
    "missing-image": CLUSTER.replace(DISK, "machine: {install: {disk: /dev/sda, image: '${IMAGE}'}}"),
}


@pytest.mark.thorough
@pytest.mark.parametrize("applier", APPLIERS)
@pytest.mark.parametrize("rule", VARIABLES)
def test_variable_is_an_error_unless_it_may_be_substituted(applier: str, rule: str, tmp_path: Path) -> None:
    by, substitutes = APPLIERS[applier]
    findings = said(written(tmp_path, {"lab/all.yaml": VARIABLES[rule], "by.yaml": by}))
    assert ((rule, "error") in findings) is not substitutes


@pytest.mark.thorough
def test_variable_that_is_escaped_for_flux_is_applied_as_it_is(tmp_path: Path) -> None:
    escaped = VARIABLES["version-skew"].replace("${", "$${")
    tree = {"lab/all.yaml": escaped, "by.yaml": flux("lab", "lab", UNREADABLE)}
    assert ("version-skew", "error") in said(written(tmp_path, tree))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("applier", "subnet", "more", "is_refused"),
    [
        pytest.param("Argo CD", "10.0.0.0/8", "", False, marks=pytest.mark.deep),
        pytest.param("Argo CD", "10.0.0.0/8", ", features: {kubePrism: {enabeld: true}}", True, marks=pytest.mark.deep),
        ("Argo CD", "${SUBNET}", "", True),
        ("Flux with an unreadable source", "${SUBNET}", "", False),
        ("Flux with an unreadable source", "${SUBNET}", ", features: {kubePrism: {enabeld: true}}", True),
    ],
)
def test_talosctl_checks_a_patch_with_a_shell_script(
    applier: str,
    subnet: str,
    more: str,
    is_refused: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    tool: Callable[[str], str],  # noqa: F811
) -> None:
    monkeypatch.setenv("CAPI_ROLLOUT_TALOSCTL", tool("talosctl"))
    script = "files: [{op: create, path: /var/a, content: 'ls ${FOLDER}'}]"
    patch = (
        f"machine: {{install: {{disk: /dev/sda}}, {script}, kubelet: {{nodeIP: {{validSubnets: ['{subnet}']}}}}{more}}}"
    )
    cluster = CLUSTER.replace(DISK, patch, 1).replace("talosVersion: v1.13", "talosVersion: v1.12")
    findings = said(written(tmp_path, {"lab/all.yaml": cluster, "by.yaml": APPLIERS[applier][0]}))
    assert (("talos-patch", "error") in findings) is is_refused
