"""Detect unencrypted Secrets in git: in objects, patches, or files that a generator reads. Values are never printed.

A *generator* makes kustomize build a Secret from literals or files. `check_plaintext_secrets` searches in this order:

1. The `secretGenerator` entries of kustomizations.
2. The objects as they are written in files: Secrets, and generators such as KSOPS, which decrypts sops files.
3. The objects as they are applied, because a patch may have added a value.
4. The Secrets with literal values in Helm templates.

One value can appear in several passes. They share `seen`, the locations already handled, so that it is reported once.

Every value counts as secret unless it is known to be harmless, such as a placeholder or a certificate (`_is_secret`). A
file that is readable in the working directory may still be encrypted when git commits it, so a finding also requires
`tree.stores_plaintext`.
"""

import base64
import os
import re
from collections.abc import Iterator

from workflows.verify import shell
from workflows.verify.files import UnreadableFile
from workflows.verify.findings import VerifyFinding, make_error
from workflows.verify.kustomization_form import normalize_keys
from workflows.verify.kustomize.generators import KSOPS_KIND, encrypted_files, list_source_files
from workflows.verify.objects import Object, objects_in
from workflows.verify.rules.literals import find_literal_secrets
from workflows.verify.rules.provider_settings import is_provider_setting
from workflows.verify.tree import Tree
from workflows.yamls.located import SourceLocation, YamlNode
from workflows.yamls.reading import InvalidYaml, parse_documents

SECRET_PLACEHOLDER = re.compile(
    r"\$\{\w+(:?[=-][^}]*)?\}|\$\(\w+\)|<[^>]*>|\{\{.*\}\}|(vault:|ref\+|op://)\S+",
    re.DOTALL,
)
"""Matches placeholders that Flux, Argo CD's vault plugin, a template, vals, bank-vaults or 1Password fills in."""
ENCRYPTED_VALUE = re.compile(r"ENC\[|-----BEGIN (AGE ENCRYPTED FILE|PGP MESSAGE)-----|\$ANSIBLE_VAULT;")
PUBLIC_KEY_MATERIAL = re.compile(
    r"\s*(-----BEGIN (CERTIFICATE|PUBLIC KEY)-----[\w+/=\s]+-----END (CERTIFICATE|PUBLIC KEY)-----\s*)+"
    r"|((\S+ )?(ssh|ecdsa|sk)-\S+ AAAA[\w+/=]++(?> [^\n]*|)\s*+)+"
)
"""Matches certificates and public keys, which are not secret."""
SOPS_DATA_ONLY_FLAG = "--encrypted-regex '^(data|stringData)$'"
"""The sops flag that encrypts only a Secret's data.

Without it, kind and name are encrypted too and the file cannot be applied.
"""
ARGO_CD_SECRET_LABEL = "argocd.argoproj.io/secret-type"  # noqa: S105 - a name
ARGO_CD_HARMLESS_KEYS = frozenset(
    {
        *("type", "url", "name", "project", "server", "namespaces", "clusterResources", "shard", "depth", "proxy"),
        *("insecure", "insecureOCIForceHttp", "forceHttpBasicAuth", "enableLfs", "enableOCI", "noProxy"),
        *("githubAppID", "githubAppInstallationID", "githubAppEnterpriseBaseUrl", "useAzureWorkloadIdentity"),
    }
)
"""Keys of an Argo CD repository or cluster Secret that are not sensitive."""
TLS_ONLY_CONFIG = re.compile(r'([\s{}:,]|"tlsClientConfig"|"insecure"|true|false|"(caData|serverName)"\s*:\s*"[^"]*")*')
"""Matches the `config` of an Argo CD cluster Secret that has only TLS trust settings and no credentials."""
URL_PASSWORD = re.compile(r"://[^/@\s]*:[^/@\s]+@")
"""Matches a password in a URL."""
ENV_LINE = re.compile(r"([\w.-]+)=(.*)")
"""Matches a KEY=value line of an environment file."""
RESOURCE_SET_TYPE = "addons.cluster.x-k8s.io/resource-set"
"""The type of a Secret that holds the manifests of a ClusterResourceSet."""
_NO_KEY = ""
"""The key of a value that has none, such as the whole content of a file."""
PLAINTEXT_MESSAGE = "unencrypted in git, must be encrypted and rotated"


def check_plaintext_secrets(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield an error for each plaintext secret in a generator, a manifest, a patch or a Helm template."""
    seen: set[SourceLocation] = set()
    secret_files = {item.file_path for item in tree.raw_objects if item.kind == "Secret"}
    for document in (*tree.documents, *_outside_kustomizations(tree)):
        for entry in normalize_keys(document).items("secretGenerator"):
            yield from _check_generator(tree, entry, f"secretGenerator {entry.text('name')}", seen, secret_files)

    for item in tree.raw_objects:
        is_ksops = (item.kind, item.group) == KSOPS_KIND
        is_builtin_generator = (item.kind, item.version) == ("SecretGenerator", "builtin")
        if is_ksops or is_builtin_generator:
            yield from _check_generator(tree, item.root, str(item), seen, secret_files)
        yield from _check_secret(tree, item, seen, is_raw=True)

    for _, item in tree.applied_objects:  # catches values added by patches
        if not tree.charts.is_template(item.file_path):
            yield from _check_secret(tree, item, seen, is_raw=False)

    for path in sorted(tree.chart_template_paths):
        for item in find_literal_secrets(tree.document_cache.read_text(path) or "", path):
            yield from _check_secret(tree, item, seen, is_raw=False)


def _outside_kustomizations(tree: Tree) -> Iterator[YamlNode]:
    """Yield the kustomizations that a build uses, but that are not among the verified files."""
    folders = set()
    for applier in tree.appliers:
        folders |= applier.kustomize_folders
    for folder in sorted(folders - tree.kustomize_folders):
        if kustomization := tree.document_cache.read_kustomization(folder):
            yield kustomization


def _check_secret(tree: Tree, item: Object, seen: set[SourceLocation], *, is_raw: bool) -> Iterator[VerifyFinding]:
    """Yield an error if a Secret has plaintext values. `seen` holds the locations that are already reported.

    `is_raw` is true if the Secret is taken straight from its file, so that encrypting that file can be suggested.
    """
    if item.kind != "Secret" or item.group:
        return

    unreported = [
        (key, place) for key, place in _plaintext_keys(item) if place not in seen and tree.stores_plaintext(place.path)
    ]
    seen |= {place for _, place in unreported}
    if unreported:
        _, place = unreported[0]
        text = f"{', '.join(key for key, _ in unreported)} {PLAINTEXT_MESSAGE}"
        command = _encrypt_command(item, place) if is_raw else ""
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


def _plaintext_keys(secret: Object) -> Iterator[tuple[str, SourceLocation]]:
    for field in ("data", "stringData"):
        for key, node in secret.root.entries(field).items():
            text = "" if node.value is None else str(node.value)
            if field == "data":
                text = _decode_base64(text)
            argo_cd_type = secret.label(ARGO_CD_SECRET_LABEL)
            if _is_secret(key, text, argo_cd_type) and not _holds_only_manifests(secret.root, text):
                yield key, node.place


def _holds_only_manifests(secret: YamlNode, text: str) -> bool:
    """Return whether this is a ClusterResourceSet Secret that holds only manifests without plaintext secrets."""
    if secret.text("type") != RESOURCE_SET_TYPE:
        return False
    try:
        manifests = list(parse_documents(text, secret.place.path))
    except InvalidYaml:
        return False

    for manifest in manifests:
        objects = objects_in(manifest)
        if not objects:
            return False
        secrets = [item for item in objects if item.kind == "Secret"]
        if any(list(_plaintext_keys(embedded)) for embedded in secrets):
            return False
    return bool(manifests)


def _is_secret(key: str, text: str, argo_cd_type: str) -> bool:
    """Return whether a value is a plaintext secret. `argo_cd_type` is the Secret's Argo CD type label, if any."""
    if is_safe_to_commit(text) or is_provider_setting(key, text):
        return False
    if not argo_cd_type:
        return True
    if key == "config":
        return not TLS_ONLY_CONFIG.fullmatch(text)
    return key not in ARGO_CD_HARMLESS_KEYS or bool(URL_PASSWORD.search(text))


def is_safe_to_commit(text: str) -> bool:
    """Return whether a value is safe to commit: empty, a placeholder, encrypted, or a certificate or public key."""
    if not text.strip() or SECRET_PLACEHOLDER.fullmatch(text.strip()):
        return True
    return bool(ENCRYPTED_VALUE.match(text) or PUBLIC_KEY_MATERIAL.fullmatch(text))


def _decode_base64(text: str) -> str:
    """Decode a base64 value from `data`. Return it unchanged if it does not decode to text."""
    try:
        return base64.b64decode(text, validate=True).decode()
    except ValueError:
        return text


def _check_generator(
    tree: Tree, entry: YamlNode, subject: str, seen: set[SourceLocation], secret_files: set[str]
) -> Iterator[VerifyFinding]:
    """Yield an error for each plaintext literal or file of a generator.

    `secret_files` are the files that contain a Secret manifest.
    """
    yield from _check_literals(tree, entry, subject, seen)
    yield from _check_files(tree, entry, subject, secret_files)


def _check_literals(tree: Tree, entry: YamlNode, subject: str, seen: set[SourceLocation]) -> Iterator[VerifyFinding]:
    for literal in entry.items("literals"):
        key, _, value = str(literal.value).partition("=")
        seen.add(literal.place)
        argo_cd_type = entry.text("options", "labels", ARGO_CD_SECRET_LABEL)
        is_secret = _is_secret(key, value.strip("'\""), argo_cd_type)
        if is_secret and tree.stores_plaintext(literal.place.path):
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
        if _holds_only_manifests(entry, tree.document_cache.read_text(file) or ""):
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
    variables = _parse_env_file(text) if environment else [(_NO_KEY, text)]
    has_secret = any(_is_secret(key, value, argo_cd_type="") for key, value in variables)
    return has_secret and tree.stores_plaintext(file)


def is_encrypted(text: str) -> bool:
    """Return whether sops encrypted the text: as a whole file, or every value of an environment file."""
    has_sops_metadata = re.search(r"(?:^|[{,])\s*\"?sops\"?\s*:", text, re.MULTILINE) is not None
    if "ENC[" not in text:
        return False
    if has_sops_metadata:
        return True
    return all(value.startswith("ENC[") for _, value in _parse_env_file(text) if value)


def _parse_env_file(text: str) -> Iterator[tuple[str, str]]:
    """Yield the keys and values in an environment file. A line that is not KEY=value is a value without a key."""
    for line in map(str.strip, text.splitlines()):
        if line.startswith(("#", "sops_")):  # a comment, or the metadata that sops adds
            continue
        if pair := ENV_LINE.fullmatch(line):
            yield pair[1], pair[2]
        else:
            yield _NO_KEY, line
