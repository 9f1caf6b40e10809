"""Each way of committing a plaintext Secret is detected and reported with the command that encrypts it."""

from pathlib import Path

import pytest

from tests.support.verify.trees import KUSTOMIZED, loaded, report, ruled, written
from workflows.gitops.rules.plaintext import check_plaintext_secrets

PLAIN = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: hunter2}\n"
EMPTY = PLAIN.partition("stringData")[0]
KSOPS = "apiVersion: viaduct.ai/v1\nkind: ksops\nmetadata: {name: g}\n"
WAYS: dict[str, tuple[str, dict[str, str]]] = {
    "capitals": ("SecretGenerator: [{name: s, literals: [a=hunter2]}]", {}),
    "json": ("resources: [s.json]", {"s.json": '{\n\t"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "data": {"a": "eA=="}\n}'}),
    "list": ("resources: [s.yaml]", {"s.yaml": f"apiVersion: v1\nkind: List\nitems:\n- {PLAIN}".replace("\nmeta", "\n  meta").replace("\nkind: Secret", "\n  kind: Secret").replace("\nstringData", "\n  stringData")}),
    "merge-patch": ("resources: [s.yaml]\npatches:\n- patch: |\n" + "".join(f"    {line}\n" for line in PLAIN.splitlines()), {"s.yaml": EMPTY}),
    "patch-of-operations": (
        "resources: [s.yaml]\npatches:\n- target: {kind: Secret}\n  patch: '- {op: add, path: /stringData, value: {a: hunter2}}'",
        {"s.yaml": EMPTY},
    ),
    "file-of-a-patch": ("resources: [s.yaml]\npatches: [{path: p.yaml}]", {"s.yaml": EMPTY, "p.yaml": PLAIN}),
    "generator-of-its-own": ("generators: [g.yaml]", {"g.yaml": "apiVersion: builtin\nkind: SecretGenerator\nmetadata: {name: g}\nliterals: [a=hunter2]\n"}),
    "ksops-files": ("generators: [g.yaml]", {"g.yaml": KSOPS + "files: [s.yaml]\n", "s.yaml": PLAIN}),
    "ksops-from": ("generators: [g.yaml]", {"g.yaml": KSOPS + "secretFrom: [{metadata: {name: s}, files: [config]}]\n", "config": "hunter2"}),
}  # fmt: skip
"""The ways in which a kustomization can produce a Secret."""


@pytest.mark.parametrize("way", WAYS)
def test_verify_finds_a_plaintext_secret_however_kustomize_produces_it_and_never_prints_its_value(
    way: str, tmp_path: Path
) -> None:
    text, more = WAYS[way]
    files = {f"s/{path}": content for path, content in more.items()} | {"s/kustomization.yaml": f"{text}\n"}
    found = [each for each in report(written(tmp_path, KUSTOMIZED | files)).findings if each.rule == "plaintext-secret"]
    assert len(found) == 1, found
    assert not any("hunter2" in str(each) for each in found)


def test_verify_suggests_a_sops_command_that_encrypts_only_the_data_of_a_plaintext_secret(tmp_path: Path) -> None:
    """The suggested sops command encrypts only the data, so that the Secret's kind and name stay readable.

    A plaintext value in an already encrypted file must be removed and added again through sops.
    """
    tree = written(
        tmp_path, KUSTOMIZED | {"s.yaml": PLAIN, "t.yaml": PLAIN.replace("name: s", "name: t") + "sops: {}\n"}
    )
    once, again = [each.next_command for each in report(tree).findings if each.rule == "plaintext-secret"]
    assert once == f"sops --encrypt --encrypted-regex '^(data|stringData)$' --in-place {tree}/s.yaml"
    assert again == f"${{EDITOR:-vi}} +4 {tree}/t.yaml && sops {tree}/t.yaml"


HERE, GENERATOR = "kustomization.yaml", "secretGenerator:\n- name: s\n  {0}:\n  - {1}\n"
SOPS, EDIT = "sops --encrypt --in-place {0}/file", "${{EDITOR:-vi}} +4 {0}/kustomization.yaml"


@pytest.mark.parametrize(
    ("files", "of", "line", "next"),
    [
        ({HERE: GENERATOR.format("envs", "file"), "file": "KEY=hunter2"}, "secretGenerator s", 4, SOPS),
        ({HERE: GENERATOR.format("files", "key=file"), "file": "hunter2"}, "secretGenerator s", 4, SOPS),
        ({HERE: GENERATOR.format("literals", "key=hunter2")}, "secretGenerator s", 4, EDIT),
        ({"s.yaml": f"{EMPTY}stringData:\n  open: ''\n  a: hunter2\n  b: hunter3\n"}, "Secret s", 6, "sops --encrypt --encrypted-regex '^(data|stringData)$' --in-place {0}/s.yaml"),
        ({HERE: f"{WAYS['patch-of-operations'][0]}\n", "s.yaml": EMPTY}, "Secret s", 4, EDIT),
        ({HERE: "generators: [g.yaml]\n", "g.yaml": f"{KSOPS}files:\n- file\n", "file": "hunter2"}, "ksops g", 5, SOPS),
    ],
    ids=["environment", "file", "literal", "object", "patch", "ksops"],
)  # fmt: skip
def test_plaintext_secret_is_reported_at_its_line_with_command_to_fix_it(
    files: dict[str, str], of: str, line: int, next: str, tmp_path: Path
) -> None:
    """A value added by a patch cannot be encrypted in place, so the command opens its line in an editor."""
    (found,) = ruled(tmp_path, files, check_plaintext_secrets)
    assert (found.rule, str(found.severity), found.subject, found.place.line) == ("plaintext-secret", "error", of, line)
    assert found.next_command == next.format(tmp_path)
    assert "hunter" not in found.description
    closed = loaded(tmp_path, {})
    closed.stores_plaintext = lambda path: False  # git ignores it, or writes it encrypted
    assert list(check_plaintext_secrets(closed)) == []


OF_ARGO_CD = "options: {labels: {argocd.argoproj.io/secret-type: cluster}}"


@pytest.mark.parametrize(
    ("entry", "text", "secret"),
    [
        ("files: [file]", "aHVudGVyMjI=\n", True),
        ("files: [file]", "#hunter2\n", True),
        ("files: [file]", "${TOKEN}\n", False),
        ("envs: [file]", "# by Flux\nA=${A}\n\nB=\n", False),
        ("envs: [file]", "A=${A}\nB=hunter2\n", True),
        ("""literals: ['a="${A}"']""", "", False),
        ("literals: [a=X]", "", True),
        (f"literals: [name=lab], {OF_ARGO_CD}", "", False),
        (f"literals: [password=hunter2], {OF_ARGO_CD}", "", True),
        ("""literals: ['config={"tlsClientConfig": {"insecure": false, "caData": "x"}}'], """ + OF_ARGO_CD, "", False),
        ("""literals: ['config={"tlsClientConfig": {"keyData": "x"}}'], """ + OF_ARGO_CD, "", True),
    ],
)
def test_plaintext_secret_is_detected_in_the_files_envs_and_literals_of_a_kustomize_secret_generator(
    entry: str, text: str, secret: bool, tmp_path: Path
) -> None:
    """A base64 secret that ends with `=` must not be mistaken for a variable with an empty value."""
    files = {"kustomization.yaml": f"secretGenerator: [{{name: s, {entry}}}]\n", "file": text}
    assert len(ruled(tmp_path, files, check_plaintext_secrets)) == secret


def test_plaintext_secret_is_found_in_a_kustomize_base_outside_the_verified_folder(tmp_path: Path) -> None:
    written(tmp_path / "base", {"kustomization.yaml": "secretGenerator: [{name: s, files: [key]}]\n", "key": "hunter2"})
    assert len(ruled(tmp_path / "lab", {"kustomization.yaml": "resources: [../base]\n"}, check_plaintext_secrets)) == 1
