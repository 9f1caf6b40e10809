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

import os
import re
from collections.abc import Iterator
from contextlib import suppress

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import InvalidYaml, parse_documents
from workflows.gitops.findings import VerifyFinding, make_error
from workflows.gitops.kustomize.generators import KSOPS_KIND, encrypted_files, list_source_files
from workflows.gitops.objects import Object, objects_in
from workflows.gitops.repository.files import UnreadableFile
from workflows.gitops.repository.kustomization_form import normalize_keys
from workflows.gitops.rules.secret_values import (
    ARGO_CD_SECRET_LABEL,
    NO_KEY,
    holds_only_manifests,
    is_encrypted,
    is_secret,
    parse_env_file,
    plaintext_keys,
)
from workflows.gitops.tree import Tree
from workflows.terminal import shell

_SOPS_DATA_ONLY_FLAG = "--encrypted-regex '^(data|stringData)$'"
"""The sops flag that encrypts only a Secret's data. With kind and name encrypted too, the file cannot be applied."""

_PLAINTEXT_MESSAGE = "unencrypted in git; encrypt it, and rotate any credential in it"

_SECRET_KIND_LINE = re.compile(r"""^kind: *["']?Secret\b""", re.MULTILINE)
_TEMPLATE_COMMENT = re.compile(r"\{\{-? ?/\*.*?(\*/ ?-?\}\}|\Z)", re.DOTALL)
_CONTROL_LINE = re.compile(r"^\{\{.*|^ *\{\{-? *(if|else|end|range|with|\$\w+ *:?=)(?!\w).*", re.MULTILINE)
"""Matches the Helm template lines to ignore.

A statement such as `if` or `end` is ignored because it prints nothing. A line that starts with `{{` is ignored because
its indentation is known only after rendering.
"""
_STRING_CONSTANT = re.compile(r'\{\{-? *("[^"\n]*")( *\| *(b64enc|quote))* *-?\}\}')
"""Matches an action that only prints a string, such as `{{ "hunter2" | b64enc }}`."""
_MAPPING_ENTRY = re.compile(r"^( *)[^\s#].*\n(?:\1 .*\n| *\n| *#.*\n)*", re.MULTILINE)
"""Matches a line together with all lines indented below it."""


def check_plaintext_secrets(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each plaintext secret in a generator, a manifest, a patch or a Helm template."""
    reported: set[SourceLocation] = set()
    secret_files = {item.file_path for item in tree.raw_objects if item.kind == "Secret"}
    yield from _check_kustomizations(tree, reported, secret_files)
    yield from _check_raw_objects(tree, reported, secret_files)

    for _, item in tree.applied_objects:
        if not tree.charts.is_template(item.file_path):
            yield from _check_secret(tree, item, reported, suggest_sops=False)
    for path in sorted(tree.chart_template_paths):
        for item in find_literal_secrets(tree.document_cache.read_text(path) or "", path):
            yield from _check_secret(tree, item, reported, suggest_sops=False)


def _check_kustomizations(tree: Tree, reported: set[SourceLocation], secret_files: set[str]) -> Iterator[VerifyFinding]:
    for document in (*tree.documents, *_outside_kustomizations(tree)):
        for entry in normalize_keys(document).items("secretGenerator"):
            yield from _check_generator(tree, entry, f"secretGenerator {entry.text('name')}", reported, secret_files)


def _check_raw_objects(tree: Tree, reported: set[SourceLocation], secret_files: set[str]) -> Iterator[VerifyFinding]:
    for item in tree.raw_objects:
        is_ksops = (item.kind, item.group) == KSOPS_KIND
        is_builtin_generator = (item.kind, item.version) == ("SecretGenerator", "builtin")
        if is_ksops or is_builtin_generator:
            yield from _check_generator(tree, item.root, str(item), reported, secret_files)
        yield from _check_secret(tree, item, reported, suggest_sops=True)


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

    keys = []
    places = []
    for key, place in plaintext_keys(item):
        if place not in reported and tree.stores_plaintext(place.path):
            keys.append(key)
            places.append(place)
    reported.update(places)
    if keys:
        command = _encrypt_command(item, places[0]) if suggest_sops else ""
        yield make_error("plaintext-secret", item, places[0], f"{', '.join(keys)} {_PLAINTEXT_MESSAGE}", next=command)


def _encrypt_command(secret: Object, place: SourceLocation) -> str:
    """Return the shell command with which a user can encrypt the Secret's file.

    sops cannot encrypt a file that is already partly encrypted. For such a file, the command opens an editor in which
    the user deletes the plaintext value, and then opens sops, in which the user enters it again.
    """
    file = shell.quote_path(secret.file_path)
    if secret.root.at("sops"):
        return f"${{EDITOR:-vi}} +{place.line} {file} && sops {file}"
    return f"sops --encrypt {_SOPS_DATA_ONLY_FLAG} --in-place {file}"


def _check_generator(
    tree: Tree, entry: YamlNode, subject: str, seen: set[SourceLocation], secret_files: set[str]
) -> Iterator[VerifyFinding]:
    """Yield an error for each plaintext literal or file of a generator.

    The location of each literal is added to `seen`, so that the generated Secret is not reported again.
    `secret_files` are the files that contain a Secret manifest.
    """
    for literal in entry.items("literals"):
        key, _, value = str(literal.value).partition("=")
        seen.add(literal.place)
        argo_cd_type = entry.text("options", "labels", ARGO_CD_SECRET_LABEL)
        if is_secret(key, value.strip("'\""), argo_cd_type) and tree.stores_plaintext(literal.place.path):
            yield make_error("plaintext-secret", subject, literal.place, f"literal {key} {_PLAINTEXT_MESSAGE}")
    yield from _check_files(tree, entry, subject, secret_files)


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
            yield make_error("plaintext-secret", subject, node.place, f"{name} {_PLAINTEXT_MESSAGE}", next=command)


def list_generator_files(entry: YamlNode) -> list[tuple[YamlNode, str]]:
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


def find_literal_secrets(template: str, path: str) -> Iterator[Object]:
    """Yield each Secret in the text of a Helm template, with only the values that are written literally.

    A template is not valid YAML until it is rendered, yet it can still commit a password to git. Of the two lines
    `password: hunter2` and `token: {{ .Values.token }}`, the first is kept, so that it can be reported.
    """
    text = template.replace("\r\n", "\n")
    # A comment is replaced by its line breaks, so that the line numbers stay correct.
    text = _TEMPLATE_COMMENT.sub(lambda comment: "\n" * comment[0].count("\n"), text)
    text = _CONTROL_LINE.sub("", text)
    text = _STRING_CONSTANT.sub(r"\1", text)

    line_offset = 0
    for document in re.split(r"^---.*", text, flags=re.MULTILINE):
        if _SECRET_KIND_LINE.search(document):
            yield from objects_in(_literal_fields(f"{document}\n", path, line_offset))
        line_offset += document.count("\n")


def _literal_fields(text: str, path: str, line_offset: int) -> YamlNode:
    """Parse a YAML mapping from a Helm template, omitting values that contain `{{ }}`.

    Entries are parsed one by one, because the whole template is rarely valid YAML.
    """
    fields: dict[str, YamlNode] = {}
    for entry in _MAPPING_ENTRY.finditer(text):
        line = line_offset + text.count("\n", 0, entry.start())
        first_line, _, nested_lines = entry[0].partition("\n")
        key = first_line.partition(" #")[0].strip()
        if key in ("metadata:", "labels:", "data:", "stringData:"):
            fields[key.removesuffix(":")] = _literal_fields(nested_lines, path, line + 1)
        elif "{{" not in entry[0]:
            with suppress(InvalidYaml):
                for document in parse_documents(entry[0], path, line):
                    fields |= document.entries()
    return YamlNode(fields, SourceLocation(path, line_offset + 1))
