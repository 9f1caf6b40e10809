"""Decide which values of a Secret or an environment file are plaintext secrets.

Every value counts as secret unless it is known to be harmless, such as a placeholder or a certificate.
"""

import base64
import re
from collections.abc import Iterator

from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import InvalidYaml, parse_documents
from workflows.gitops.objects import Object, objects_in

_SECRET_PLACEHOLDER = re.compile(
    r"\$\{\w+(:?[=-][^}]*)?\}"  # ${NAME} or ${NAME:=default}
    r"|\$\(\w+\)"  # $(NAME)
    r"|<[^>]*>"  # <path:to/secret>
    r"|\{\{.*\}\}"  # a Go template expression
    r"|(vault:|ref\+|op://)\S+",  # an address in a secret store
    re.DOTALL,
)
"""Matches placeholders that Flux, Argo CD's vault plugin, a template, vals, bank-vaults or 1Password fills in."""
_ENCRYPTED_VALUE = re.compile(r"ENC\[|-----BEGIN (AGE ENCRYPTED FILE|PGP MESSAGE)-----|\$ANSIBLE_VAULT;")
"""Matches the start of a value that sops, age, PGP or Ansible Vault has encrypted."""
_PUBLIC_PEM_BLOCK = r"-----BEGIN (CERTIFICATE|PUBLIC KEY)-----[\w+/=\s]+-----END (CERTIFICATE|PUBLIC KEY)-----\s*"
_SSH_PUBLIC_KEY = r"(\S+ )?(ssh|ecdsa|sk)-\S+ AAAA[\w+/=]++(?> [^\n]*|)\s*+"
"""A line such as `[host] ssh-ed25519 AAAA... [comment]`. The possessive and atomic parts prevent backtracking."""
_PUBLIC_KEY_MATERIAL = re.compile(rf"\s*({_PUBLIC_PEM_BLOCK})+|({_SSH_PUBLIC_KEY})+")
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
_TLS_ONLY_CONFIG = re.compile(
    r'([\s{}:,]|"tlsClientConfig"|"insecure"|true|false|"(caData|serverName)"\s*:\s*"[^"]*")*'
)
"""Matches the `config` of an Argo CD cluster Secret that has only TLS trust settings and no credentials."""
_URL_PASSWORD = re.compile(r"://[^/@\s]*:[^/@\s]+@")
_ENV_LINE = re.compile(r"([\w.-]+)=(.*)")  # a KEY=value line of an environment file
RESOURCE_SET_TYPE = "addons.cluster.x-k8s.io/resource-set"
"""The type of a Secret that holds the manifests of a ClusterResourceSet."""
NO_KEY = ""  # the key of a value that has none, such as the whole content of a file

_VARIABLE_NAME = re.compile(r"[A-Z][A-Z0-9]*(_[A-Z0-9]+)+")
_CREDENTIAL_NAME = re.compile(r"PASS|PWD|TOKEN|SECRET|KEY|CRED|HOOK|(\b|_)PIN_")
_PROVIDER_PREFIX = re.compile(
    r"(CAPI|CAPM3|CABPT|CACPPT|CONTROL_PLANE|SIDERO|IRONIC|METAL3|TINKERBELL|MAAS|PACKET|HCLOUD|HETZNER"
    r"|VSPHERE|PROXMOX|NUTANIX|HARVESTER|KUBEVIRT|OPENSTACK|CLOUDSTACK|AWS|AZURE|GCP)_"
)

_IP_ADDRESS = r"(\d{1,3}(\.\d{1,3}){3}|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4})"
_HOST = rf"({_IP_ADDRESS}|\[{_IP_ADDRESS}\]|[a-z0-9.-]+)"
_PORT = r"\d{1,5}"
_API_ROOT = r"(/(v\d|api\d?|json|sdk|MAAS))*/?"
"""A path such as `/v1/` or `/api2/json`. Any other path may hold a credential, as may a user or a query."""
_ADDRESS_WORDS = ("ADDRESS", "ENDPOINT", "HOST", "IP", "SERVER", "URL")

_GENERAL_FORMS: dict[tuple[str, ...], str] = {
    _ADDRESS_WORDS: rf"(https?://)?{_IP_ADDRESS}(:{_PORT})?{_API_ROOT}",
    ("PORT",): _PORT,
    ("INTERVAL", "TIMEOUT"): r"\d{1,5}|(\d{1,5}(ms|s|m|h))+",
    ("POLICY", "STRATEGY"): r"Recreate|RollingUpdate|OnDelete|Always|IfNotPresent|Never|ClusterFirst(WithHostNet)?",
}
_PROVIDER_FORMS: dict[tuple[str, ...], str] = {
    _ADDRESS_WORDS: rf"(https?://)?{_HOST}?(:{_PORT})?{_API_ROOT}",
    ("METHOD", "MODE", "POLICY", "STRATEGY"): r"[\w-]+",
    ("DATACENTER", "DATASTORE", "FOLDER", "INTERFACE", "NETWORK", "POOL", "REGION", "ZONE"): r"[\w ./*-]+",
}
"""Free text passes only for a known provider. Elsewhere even a host name can be the secret, as in some webhook URLs."""


def plaintext_keys(secret: Object) -> Iterator[tuple[str, SourceLocation]]:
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
        for item in objects:
            if item.kind == "Secret" and list(plaintext_keys(item)):
                return False
    return bool(manifests)


def is_secret(key: str, text: str, argo_cd_type: str) -> bool:
    """Return whether a value is a plaintext secret. `argo_cd_type` is the Secret's Argo CD type label, if any."""
    if _is_safe_to_commit(text) or _is_provider_setting(key, text):
        return False
    if argo_cd_type:
        return _is_argo_cd_credential(key, text)
    return True


def _is_argo_cd_credential(key: str, text: str) -> bool:
    """Tell credentials from the ordinary settings that Argo CD keeps in the same Secret."""
    if key == "config":
        return not _TLS_ONLY_CONFIG.fullmatch(text)
    return key not in ARGO_CD_HARMLESS_KEYS or bool(_URL_PASSWORD.search(text))


def _is_safe_to_commit(text: str) -> bool:
    if not text.strip() or _SECRET_PLACEHOLDER.fullmatch(text.strip()):
        return True
    return bool(_ENCRYPTED_VALUE.match(text) or _PUBLIC_KEY_MATERIAL.fullmatch(text))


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
        if assignment := _ENV_LINE.fullmatch(line):
            yield assignment[1], assignment[2]
        else:
            yield NO_KEY, line


def _is_provider_setting(key: str, value: str) -> bool:
    """Return whether a variable is known not to be a secret, like `CLUSTER_TOPOLOGY=true` or `IRONIC_IP=192.0.2.1`.

    The Cluster API Operator takes a provider's settings and its credentials from one Secret. The last word of a
    variable's name says what it holds, and the value must have that form.
    """
    if not _VARIABLE_NAME.fullmatch(key):
        return False
    value = value.strip().strip("'\"")
    if value.lower() in ("true", "false"):
        return True
    if _CREDENTIAL_NAME.search(key):
        return False

    forms = list(_GENERAL_FORMS.items())
    if _PROVIDER_PREFIX.match(key):
        forms += _PROVIDER_FORMS.items()
    last_word = key.rpartition("_")[2]
    return any(last_word in words and re.fullmatch(pattern, value) for words, pattern in forms)
