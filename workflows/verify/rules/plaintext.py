"""Detect unencrypted Secrets in git: in objects, patches, or files that a generator reads. Values are never printed.

A *generator* makes kustomize build a Secret from literals or files. `check_plaintext_secrets` searches in this order:

1. The `secretGenerator` entries of kustomizations.
2. The objects as they are written in files: Secrets, and generators such as KSOPS, which decrypts sops files.
3. The objects as they are applied, because a patch may have added a value.
4. The Secrets with literal values in Helm templates.

One value can appear in several passes. They share `reported`, the locations already handled, to avoid duplicates.

A file that is readable in the working directory may still be encrypted when git commits it, so a finding also requires
`tree.stores_plaintext`.
"""

from collections.abc import Iterator

from workflows.verify import shell
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.kustomization_form import normalize_keys
from workflows.verify.kustomize.generators import KSOPS_KIND
from workflows.verify.objects import Object
from workflows.verify.rules.literals import find_literal_secrets
from workflows.verify.rules.plaintext_generators import PLAINTEXT_MESSAGE, check_generator
from workflows.verify.rules.secret_values import plaintext_keys
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode

SOPS_DATA_ONLY_FLAG = "--encrypted-regex '^(data|stringData)$'"
"""The sops flag that encrypts only a Secret's data.

Without it, kind and name are encrypted too and the file cannot be applied.
"""


def check_plaintext_secrets(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each plaintext secret in a generator, a manifest, a patch or a Helm template."""
    reported: set[SourceLocation] = set()
    secret_files = {item.file_path for item in tree.raw_objects if item.kind == "Secret"}
    yield from _check_kustomizations(tree, reported, secret_files)
    yield from _check_raw_objects(tree, reported, secret_files)
    yield from _check_applied_objects(tree, reported)
    yield from _check_helm_templates(tree, reported)


def _check_kustomizations(tree: Tree, reported: set[SourceLocation], secret_files: set[str]) -> Iterator[VerifyFinding]:
    for document in (*tree.documents, *_outside_kustomizations(tree)):
        for entry in normalize_keys(document).items("secretGenerator"):
            yield from check_generator(tree, entry, f"secretGenerator {entry.text('name')}", reported, secret_files)


def _check_raw_objects(tree: Tree, reported: set[SourceLocation], secret_files: set[str]) -> Iterator[VerifyFinding]:
    for item in tree.raw_objects:
        is_ksops = (item.kind, item.group) == KSOPS_KIND
        is_builtin_generator = (item.kind, item.version) == ("SecretGenerator", "builtin")
        if is_ksops or is_builtin_generator:
            yield from check_generator(tree, item.root, str(item), reported, secret_files)
        yield from _check_secret(tree, item, reported, suggest_sops=True)


def _check_applied_objects(tree: Tree, reported: set[SourceLocation]) -> Iterator[VerifyFinding]:
    for _, item in tree.applied_objects:
        if not tree.charts.is_template(item.file_path):
            yield from _check_secret(tree, item, reported, suggest_sops=False)


def _check_helm_templates(tree: Tree, reported: set[SourceLocation]) -> Iterator[VerifyFinding]:
    for path in sorted(tree.chart_template_paths):
        for item in find_literal_secrets(tree.document_cache.read_text(path) or "", path):
            yield from _check_secret(tree, item, reported, suggest_sops=False)


def _outside_kustomizations(tree: Tree) -> Iterator[YamlNode]:
    """Yield the kustomizations that a build uses, but that are not among the verified files."""
    folders = set()
    for applier in tree.appliers:
        folders |= applier.kustomize_folders
    for folder in sorted(folders - tree.kustomize_folders):
        if kustomization := tree.document_cache.read_kustomization(folder):
            yield kustomization


def _check_secret(
    tree: Tree, item: Object, reported: set[SourceLocation], *, suggest_sops: bool
) -> Iterator[VerifyFinding]:
    """Yield an error if a Secret has plaintext values, and add their locations to `reported`.

    Set `suggest_sops` only for a Secret that is taken straight from its file, where encrypting that file helps.
    """
    is_core_secret = item.kind == "Secret" and not item.group
    if not is_core_secret:
        return

    unreported = [
        (key, place)
        for key, place in plaintext_keys(item)
        if place not in reported and tree.stores_plaintext(place.path)
    ]
    reported.update(place for _, place in unreported)
    if unreported:
        _, place = unreported[0]
        text = f"{', '.join(key for key, _ in unreported)} {PLAINTEXT_MESSAGE}"
        command = _encrypt_command(item, place) if suggest_sops else ""
        yield make_error("plaintext-secret", item, place, text, next=command)


def _encrypt_command(secret: Object, place: SourceLocation) -> str:
    """Return the shell command with which a user can encrypt the Secret's file.

    sops cannot encrypt a file that is already partly encrypted. For such a file, the command opens an editor in which
    the user deletes the plaintext value, and then opens sops, in which the user enters it again.
    """
    file = shell.quote_path(secret.file_path)
    if secret.root.at("sops"):
        return f"${{EDITOR:-vi}} +{place.line} {file} && sops {file}"
    return f"sops --encrypt {SOPS_DATA_ONLY_FLAG} --in-place {file}"
