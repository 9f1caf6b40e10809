"""Detect unencrypted literals and files from which a kustomize generator builds a Secret."""

import os
from collections.abc import Iterator

from workflows.verify import shell
from workflows.verify.files import UnreadableFile
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.kustomize.generators import KSOPS_KIND, encrypted_files, list_source_files
from workflows.verify.objects import Object
from workflows.verify.rules.secret_values import (
    ARGO_CD_SECRET_LABEL,
    NO_KEY,
    holds_only_manifests,
    is_encrypted,
    is_secret,
    parse_env_file,
)
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode

PLAINTEXT_MESSAGE = "unencrypted in git; encrypt it, and rotate any credential in it"


def check_generator(
    tree: Tree, entry: YamlNode, subject: str, seen: set[SourceLocation], secret_files: set[str]
) -> Iterator[VerifyFinding]:
    """Yield an error for each plaintext literal or file of a generator.

    The location of each literal is added to `seen`, so that the generated Secret is not reported again.
    `secret_files` are the files that contain a Secret manifest.
    """
    yield from _check_literals(tree, entry, subject, seen)
    yield from _check_files(tree, entry, subject, secret_files)


def _check_literals(tree: Tree, entry: YamlNode, subject: str, seen: set[SourceLocation]) -> Iterator[VerifyFinding]:
    for literal in entry.items("literals"):
        key, _, value = str(literal.value).partition("=")
        seen.add(literal.place)
        argo_cd_type = entry.text("options", "labels", ARGO_CD_SECRET_LABEL)
        if is_secret(key, value.strip("'\""), argo_cd_type) and tree.stores_plaintext(literal.place.path):
            yield make_error("plaintext-secret", subject, literal.place, f"literal {key} {PLAINTEXT_MESSAGE}")


def _check_files(tree: Tree, entry: YamlNode, subject: str, secret_files: set[str]) -> Iterator[VerifyFinding]:
    env_files = []
    for generator in (entry, *entry.items("secretFrom")):
        # Only an environment file is listed without a key.
        env_files += [source.node for source in list_source_files(generator) if not source.data_key]

    ksops_kind, _ = KSOPS_KIND
    is_ksops = entry.text("kind") == ksops_kind
    files = encrypted_files(Object(entry)) if is_ksops else list_generator_files(entry)
    for node, file in files:
        if is_ksops and file in secret_files:  # a Secret's manifest gets a finding of its own
            continue
        if holds_only_manifests(entry, tree.document_cache.read_text(file) or ""):
            continue
        if _has_plaintext(tree, file, environment=node in env_files):
            command = f"sops --encrypt --in-place {shell.quote_path(file)}"
            name = str(node.value).rpartition("=")[2]
            yield make_error("plaintext-secret", subject, node.place, f"{name} {PLAINTEXT_MESSAGE}", next=command)


def list_generator_files(entry: YamlNode) -> list[tuple[YamlNode, str]]:
    """Return (node, path) for each file that a secretGenerator entry reads."""
    folder = os.path.dirname(entry.place.path) or "."
    return [(node, os.path.normpath(f"{folder}/{name}")) for node, _, name in list_source_files(entry)]


def _has_plaintext(tree: Tree, file: str, *, environment: bool) -> bool:
    """Return whether the file has plaintext secrets in git.

    With `environment`, the file is read as KEY=value lines. Otherwise its whole content is one value.
    """
    try:
        text = tree.document_cache.file_reader.read_text(file)
    except UnreadableFile:
        return tree.stores_plaintext(file)  # binary, so not encrypted by sops, which writes text
    if text is None or is_encrypted(text):
        return False
    variables = parse_env_file(text) if environment else [(NO_KEY, text)]
    has_secret = any(is_secret(key, value, argo_cd_type="") for key, value in variables)
    return has_secret and tree.stores_plaintext(file)
