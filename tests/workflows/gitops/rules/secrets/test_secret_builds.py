"""Tests that `verify` reports an encrypted Secret that Argo CD or Flux would apply without decrypting it.

The finding gives the location and the fix.
"""

from pathlib import Path

import pytest

from tests.support.verify.trees import application, flux, line_of, part, ruled
from workflows.gitops.findings import Severity
from workflows.gitops.rules.decryption import check_decryption

SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: 'ENC[x]'}\nsops: {mac: 'ENC[y]'}\n"
KSOPS = (
    "apiVersion: viaduct.ai/v1\nkind: ksops\nmetadata:\n  name: g\n  annotations: {config.kubernetes.io/function: x}\n"
)
LISTED = {
    "lab/kustomization.yaml": "generators: [g.yaml]\n",
    "lab/g.yaml": f"{KSOPS}files:\n- s.yaml\n",
    "lab/s.yaml": SECRET,
}
AS_IT_IS = {"lab/kustomization.yaml": "resources: [s.yaml]\n", "lab/s.yaml": SECRET}
OPTIONS = part("argocd-cm") + "  kustomize.buildOptions: --enable-alpha-plugins"
READ = {
    "lab/kustomization.yaml": "secretGenerator:\n- name: s\n  files:\n  - key=file\n",
    "lab/file": "a: ENC[x]\nsops: {}\n",
}
OTHERWISE = """\
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: x}
spec:
  path: ./lab
  decryption: {provider: age}
"""
Told = tuple[str, str, str, str]


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {"lab/kustomization.yaml": "resources: []\n", "lab/s.yaml": SECRET},
            [("Secret s", "error", "sops: {mac: 'ENC[y]'}", "is encrypted and in no build, must be in `files` of a ksops")],
        ),
        (AS_IT_IS, [("Secret s", "error", "sops: {mac: 'ENC[y]'}", "is applied still encrypted, must be in `files`")]),
        (AS_IT_IS | {"by.yaml": flux("x", "./lab", ", decryption: {provider: sops}")}, []),
        (
            AS_IT_IS | {"by.yaml": OTHERWISE},
            [("Kustomization x", "error", "  decryption: {provider: age}", "applies Secret s still encrypted, must have")],
        ),
        (
            AS_IT_IS | {"by.yaml": flux("x", "./lab") + application()},
            [
                ("Secret s", "error", "sops: {mac: 'ENC[y]'}", "is applied still encrypted, must be in `files`"),
                ("Kustomization flux-system/x", "error", "spec: ", "applies Secret s still encrypted, must have"),
            ],
        ),
        (
            {"lab/kustomization.yaml": "resources: []\n", "lab/g.yaml": KSOPS},
            [("ksops g", "error", "apiVersion: viaduct.ai/v1", "is in `generators` of no kustomization, must be")],
        ),
        (
            LISTED | {"lab/g.yaml": f"{KSOPS}files:\n- s.yaml\n- gone.yaml\n", "cm.yaml": f"{OPTIONS} --enable-exec\n"},
            [("ksops g", "error", "- gone.yaml", "lists gone.yaml, which does not exist")],
        ),
        (
            LISTED | {"by.yaml": flux("x", "./lab", ", decryption: {provider: sops}")},
            [("ksops g", "error", "apiVersion: viaduct.ai/v1", "Flux runs no exec generators")],
        ),
        (
            READ,
            [("secretGenerator s", "warning", "  - key=file", "key=file is included without being decrypted: kustomize decrypts nothing")],
        ),
        (
            READ | {"by.yaml": application()},
            [("secretGenerator s", "error", "  - key=file", "key=file is included without being decrypted: kustomize decrypts nothing")],
        ),
        (
            READ | {"by.yaml": flux("x", "./lab")},
            [("secretGenerator s", "error", "  - key=file", "key=file is included without being decrypted: its Kustomization must")],
        ),
        (READ | {"by.yaml": flux("x", "./lab", ", decryption: {provider: sops}")}, []),
        (READ | {"lab/file": "a: b\n"}, []),
        (READ | {"lab/file": "A=ENC[x]\nB=hunter2\n"}, []),
        (READ | {"lab/file": "A=\n"}, []),
    ],
)  # fmt: skip
def test_verify_reports_an_encrypted_secret_that_argo_cd_or_flux_would_apply_without_decrypting_it(
    files: dict[str, str], expected: list[Told], tmp_path: Path
) -> None:
    found = ruled(tmp_path, files, check_decryption)
    assert {each.rule for each in found} <= {"secret-build"}
    for each, (of, level, line, text) in zip(found, expected, strict=True):
        assert (each.subject, str(each.severity)) == (of, level)
        assert line_of(each).startswith(line)
        assert each.description.startswith(text)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("", ("ksops g", Severity.WARNING, "apiVersion: viaduct.ai/v1")),
        (OPTIONS, ("argocd-cm", Severity.ERROR, "  kustomize.buildOptions: --enable-alpha-plugins")),
        (f"{OPTIONS} --enable-exec", None),
    ],
)
def test_verify_reports_that_argo_cd_lacks_the_kustomize_build_options_that_ksops_needs(
    options: str, expected: tuple[str, Severity, str] | None, tmp_path: Path
) -> None:
    """Without `--enable-alpha-plugins --enable-exec`, the ksops Secrets are silently omitted from the build.

    The suggested command shows whether they are generated.
    """
    found = ruled(tmp_path, LISTED | {"cm.yaml": f"{options}\n"}, check_decryption)
    assert [(each.subject, each.severity, line_of(each)) for each in found] == ([expected] if expected else [])
    command = f"kustomize build --enable-alpha-plugins --enable-exec {tmp_path}/lab | grep -A3 'kind: Secret'"
    assert {each.next_command for each in found} <= {command}


def test_verify_requires_no_kustomize_plugin_flags_if_a_ksops_generator_lacks_the_function_annotation(
    tmp_path: Path,
) -> None:
    plain = LISTED["lab/g.yaml"].replace("config.kubernetes.io/function", "note")
    assert ruled(tmp_path, LISTED | {"lab/g.yaml": plain}, check_decryption) == []
