"""Decide which values of a Secret or an environment file are plaintext secrets.

Every value counts as secret unless it is known to be harmless, such as a placeholder or a certificate.
"""

import base64
import re
from collections.abc import Iterator

from workflows.verify.objects import Object, objects_in
from workflows.verify.rules.provider_settings import is_provider_setting
from workflows.yamls.located import SourceLocation, YamlNode
from workflows.yamls.reading import InvalidYaml, parse_documents

SECRET_PLACEHOLDER = re.compile(
    r"\$\{\w+(:?[=-][^}]*)?\}"  # ${NAME} or ${NAME:=default}
    r"|\$\(\w+\)"  # $(NAME)
    r"|<[^>]*>"  # <path:to/secret>
    r"|\{\{.*\}\}"  # a Go template expression
    r"|(vault:|ref\+|op://)\S+",  # an address in a secret store
    re.DOTALL,
)
"""Matches placeholders that Flux, Argo CD's vault plugin, a template, vals, bank-vaults or 1Password fills in."""
ENCRYPTED_VALUE = re.compile(r"ENC\[|-----BEGIN (AGE ENCRYPTED FILE|PGP MESSAGE)-----|\$ANSIBLE_VAULT;")
"""Matches the start of a value that sops, age, PGP or Ansible Vault has encrypted."""
_PUBLIC_PEM_BLOCK = r"-----BEGIN (CERTIFICATE|PUBLIC KEY)-----[\w+/=\s]+-----END (CERTIFICATE|PUBLIC KEY)-----\s*"
_SSH_PUBLIC_KEY = r"(\S+ )?(ssh|ecdsa|sk)-\S+ AAAA[\w+/=]++(?> [^\n]*|)\s*+"
"""A line such as `[host] ssh-ed25519 AAAA... [comment]`. The possessive and atomic parts prevent backtracking."""
PUBLIC_KEY_MATERIAL = re.compile(rf"\s*({_PUBLIC_PEM_BLOCK})+|({_SSH_PUBLIC_KEY})+")
"""Matches certificates and public keys, which are not secret."""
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
NO_KEY = ""
"""The key of a value that has none, such as the whole content of a file."""


def plaintext_keys(secret: Object) -> Iterator[tuple[str, SourceLocation]]:
    """Yield the key and location of each of a Secret's values that is a plaintext secret."""
    for field in ("data", "stringData"):
        for key, node in secret.root.entries(field).items():
            text = "" if node.value is None else str(node.value)
            if field == "data":
                text = _decode_base64(text)
            argo_cd_type = secret.label(ARGO_CD_SECRET_LABEL)
            if is_secret(key, text, argo_cd_type) and not holds_only_manifests(secret.root, text):
                yield key, node.place


def holds_only_manifests(secret: YamlNode, text: str) -> bool:
    """Return whether this is a ClusterResourceSet Secret that holds only manifests without plaintext secrets."""
    if secret.text("type") != RESOURCE_SET_TYPE:
        return False
    try:
        manifests = list(parse_documents(text, secret.place.path))
    except InvalidYaml:
        return False

    for manifest in manifests:
        objects = objects_in(manifest)
        if not objects:  # arbitrary YAML may be a secret
            return False
        secrets = [item for item in objects if item.kind == "Secret"]
        if any(list(plaintext_keys(embedded)) for embedded in secrets):
            return False
    return bool(manifests)


def is_secret(key: str, text: str, argo_cd_type: str) -> bool:
    """Return whether a value is a plaintext secret. `argo_cd_type` is the Secret's Argo CD type label, if any."""
    if is_safe_to_commit(text) or is_provider_setting(key, text):
        return False
    if argo_cd_type:
        return _is_argo_cd_credential(key, text)
    return True


def _is_argo_cd_credential(key: str, text: str) -> bool:
    """Tell credentials from the ordinary settings that Argo CD keeps in the same Secret."""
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


def is_encrypted(text: str) -> bool:
    """Return whether sops encrypted the text: as a whole file, or every value of an environment file."""
    has_sops_metadata = re.search(r"(?:^|[{,])\s*\"?sops\"?\s*:", text, re.MULTILINE) is not None
    if "ENC[" not in text:
        return False
    if has_sops_metadata:
        return True
    return all(value.startswith("ENC[") for _, value in parse_env_file(text) if value)


def parse_env_file(text: str) -> Iterator[tuple[str, str]]:
    """Yield the keys and values in an environment file. A line that is not KEY=value is a value without a key."""
    for line in map(str.strip, text.splitlines()):
        if line.startswith(("#", "sops_")):  # a comment, or the metadata that sops adds
            continue
        if assignment := ENV_LINE.fullmatch(line):
            yield assignment[1], assignment[2]
        else:
            yield NO_KEY, line
