"""Which values count as plaintext secrets, and which are public, placeholders or encrypted."""

import base64
from pathlib import Path

import pytest

from tests.support.verify.trees import KUSTOMIZED, committed, report, said, written
from workflows.gitops.rules.secret_values import ARGO_CD_HARMLESS_KEYS

FOUND = {("plaintext-secret", "error")}
STILL = {("secret-build", "warning")}
"""The expected finding for a sops-encrypted generator input: only a warning, because Flux may decrypt it although
kustomize does not.
"""
CERTIFICATE = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"


def secret(key: str, value: str, label: str = "", data: str = "stringData") -> str:
    labels = f", labels: {{argocd.argoproj.io/secret-type: {label}}}" if label else ""
    text = value.replace("\\", "\\\\").replace("\n", "\\n")
    return f'apiVersion: v1\nkind: Secret\nmetadata: {{name: s{labels}}}\n{data}:\n  {key}: "{text}"\n'


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (secret("a", "hunter2"), FOUND),
        (secret("a", ""), set()),
        (secret("a", "").replace('""', ""), set()),
        (secret("a", "hunter2").replace("apiVersion: v1", "apiVersion: iam.example.org/v1"), set()),
        (secret("a", "ENC[AES256_GCM,data:x]"), set()),
        (secret("a", "${TOKEN}"), set()),
        (secret("a", "${TOKEN:=x}"), set()),
        (secret("a", "${USER}", data="data"), set()),  # a lenient decoder would take USER for base64
        (secret("a", "x${TOKEN}"), FOUND),
        (secret("a", "<path:kv/data/x#y>"), set()),
        (secret("ca.crt", CERTIFICATE), set()),
        (secret("ca.crt", encoded(CERTIFICATE), data="data"), set()),
        (secret("tls.key", "-----BEGIN PRIVATE KEY-----\nx\n-----END PRIVATE KEY-----\n"), FOUND),
        (secret("both", CERTIFICATE + "-----BEGIN PRIVATE KEY-----"), FOUND),
        (secret("a", encoded("x"), data="data"), FOUND),
        (secret("url", "https://git.example.org/x.git", "repository"), set()),
        (secret("url", encoded("https://git.example.org/x.git"), "repository", "data"), set()),
        (secret("url", "https://me:word@git.example.org/x.git", "repository"), FOUND),
        (secret("password", "x", "repository"), FOUND),
        (secret("server", "https://kubernetes", "cluster"), set()),
        (secret("config", "{bearerToken: x}", "cluster"), FOUND),
        (secret("url", "https://git.example.org/x.git"), FOUND),
        (secret("a", "$(TOKEN)"), set()),
        (secret("a", "{{ .token }}"), set()),
        (secret("a", "vault:secret/data/x#y"), set()),
        (secret("a", "ref+awssecrets://x/y"), set()),
        (secret("a", "op://vault/item/field"), set()),
        (secret("known_hosts", "github.com ssh-ed25519 AAAAC3Nz\n"), set()),
        (secret("identity.pub", "ssh-rsa AAAAB3Nz me@example.org"), set()),
        (secret("a", "-----BEGIN PUBLIC KEY-----\nMIIB\n-----END PUBLIC KEY-----\n"), set()),
        (secret("a", "-----BEGIN PGP MESSAGE-----\nx"), set()),
        (secret("a", "op://vault/item and hunter2"), FOUND),
        (secret("a", "github.com ssh-ed25519 AAAAC3Nz\nhunter2"), FOUND),
        (secret("a", "changeme"), FOUND),
        (secret("a", "geheimnüs", data="data"), FOUND),
    ],
)
def test_verify_reports_plaintext_secrets_but_not_placeholders_public_keys_or_encrypted_values(
    text: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    assert said(written(tmp_path, KUSTOMIZED | {"s.yaml": text})) == expected


@pytest.mark.parametrize("key", sorted(ARGO_CD_HARMLESS_KEYS))
def test_non_sensitive_keys_of_argo_cd_secrets_are_not_reported(key: str, tmp_path: Path) -> None:
    assert key in KEYS
    assert said(written(tmp_path, KUSTOMIZED | {"s.yaml": secret(key, "x", "repository")})) == set()


KEYS = (
    *("type", "name", "url", "project", "server", "namespaces", "clusterResources", "shard", "depth", "insecure"),
    *("enableLfs", "enableOCI", "proxy", "noProxy", "insecureOCIForceHttp", "forceHttpBasicAuth", "githubAppID"),
    *("githubAppInstallationID", "githubAppEnterpriseBaseUrl", "useAzureWorkloadIdentity"),
)
"""The non-sensitive keys of Argo CD Secrets, listed again here to catch a misspelt key in `verify`'s own list."""
GENERATOR = "resources: [all.yaml]\nsecretGenerator:\n- name: s\n  {0}\n"


@pytest.mark.parametrize(
    ("entry", "content", "expected"),
    [
        ("files: [file]", "context: lab\nkey: x\n", FOUND),
        ("files: [default.lab=file]", "key: x\n", FOUND),
        ("envs: [file]", "A=\nPASSWORD=hunter2\n", FOUND),
        ("env: file", "PASSWORD=hunter2\n", FOUND),
        ("envs: [file]", "# nothing\nA=\n", set()),
        ("envs: [file]", "A=ENC[x]\nsops_mac=ENC[y]\nsops_version=3\n", STILL),
        ("files: [file]", "a: ENC[x]\nsops:\n  mac: ENC[y]\n", STILL),
        ("files: [file]", '{"data": "ENC[x]", "sops": {"mac": "ENC[y]"}}', STILL),
        ("files: [file]", "sops: is nice\n", FOUND),
        ("files: [file]", "", set()),
        ("files: [file]", CERTIFICATE, set()),
        ("files: [file]", "-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n", set()),
        ("files: [file]", "$ANSIBLE_VAULT;1.1;AES256\n6162\n", set()),
        ("literals: [a=hunter2]", "", FOUND),
        ("literals: [a=]", "", set()),
        ("literals: ['a=${A}']", "", set()),
    ],
)
def test_plaintext_in_secret_generator_files_and_literals_is_reported(
    entry: str, content: str, expected: set[tuple[str, str]], tmp_path: Path
) -> None:
    files = KUSTOMIZED | {"lab/kustomization.yaml": GENERATOR.format(entry), "lab/file": content}
    assert said(written(tmp_path, files)) == expected
    assert not any("hunter2" in str(each) for each in report(tmp_path).findings)


@pytest.mark.thorough
@pytest.mark.parametrize(("ignored", "expected"), [("", FOUND), ("file", set())])
def test_git_ignored_secret_file_is_not_reported(ignored: str, expected: set[tuple[str, str]], tmp_path: Path) -> None:
    files = {"lab/kustomization.yaml": GENERATOR.format("files: [file]"), "lab/file": "key: x\n", ".gitignore": ignored}
    assert said(committed(written(tmp_path, KUSTOMIZED | files))) == expected


def test_binary_secret_file_counts_as_plaintext(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"lab/kustomization.yaml": GENERATOR.format("files: [key.p12]")}
    (written(tmp_path, files) / "lab/key.p12").write_bytes(b"\x30\x82\xff\x00")
    assert said(tmp_path) == FOUND


@pytest.mark.parametrize(
    ("key", "value", "is_secret"),
    [
        ("SIDERO_CONTROLLER_MANAGER_HOST_NETWORK", "true", False),
        ("SIDERO_CONTROLLER_MANAGER_API_ENDPOINT", "192.0.2.1", False),
        ("SIDERO_CONTROLLER_MANAGER_DEPLOYMENT_STRATEGY", "Recreate", False),
        ("CLUSTER_TOPOLOGY", "False", False),
        ("IRONIC_URL", "https://example.org:6385/v1/", False),
        ("IRONIC_URL", "https://me:word@example.org", True),
        ("IRONIC_PASSWORD", "1234", True),
        ("WEBHOOK_URL", "https://example.org/abc", True),
        ("password", "true", True),
        ("DEPLOYMENT_STRATEGY", "Recreate", False),
        ("VSPHERE_SERVER", "vc.example.org", False),
        ("VSPHERE_NETWORK", "VM Network", False),
        ("PROXMOX_URL", "https://pve.example.org:8006", False),
        ("PROXMOX_URL", "https://[2001:db8::1]:8006/api2/json", False),
        ("CAPI_DIAGNOSTICS_ADDRESS", ":8443", False),
        ("API_ENDPOINT", "192.0.2.1", False),
        ("DEPLOYMENT_STRATEGY", "hunter2", True),
        ("VSPHERE_SERVER", "me:word", True),
        ("PROXMOX_URL", "https://example.org/?token=abc", True),
        ("IRONIC_URL", "https://example.org/v1/abc", True),
        ("CAPI_WEBHOOK_URL", "https://abc.example.org", True),
        ("SLACK_ENDPOINT", "https://abc.example.org", True),
        ("VSPHERE_PASSWORD_SERVER", "hunter2", True),
    ],
)
def test_plain_setting_of_a_provider_is_no_secret(key: str, value: str, is_secret: bool, tmp_path: Path) -> None:
    generators = f"secretGenerator:\n- {{name: a, literals: ['{key}={value}']}}\n- {{name: b, envs: [b.env]}}\n"
    files = {"s.yaml": secret(key, value), "k/kustomization.yaml": generators, "k/b.env": f"{key}={value}\n"}
    rules = [finding.rule for finding in report(written(tmp_path, files)).findings]
    assert rules.count("plaintext-secret") == (3 if is_secret else 0)
