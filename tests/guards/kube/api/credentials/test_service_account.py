"""In-cluster credentials, read from the ServiceAccount files that the kubelet mounts and rotates."""

from pathlib import Path

import pytest

from guards.kube.api.connect import connect
from guards.kube.errors import NotConfigured

POD = {"KUBERNETES_SERVICE_HOST": "10.96.0.1", "KUBERNETES_SERVICE_PORT": "443"}


def service_account(path: Path, token: str = "one") -> Path:
    path.mkdir(exist_ok=True)
    (path / "token").write_text(token + "\n")
    (path / "namespace").write_text("argo")
    (path / "ca.crt").write_text("an authority")
    return path


def test_a_pod_uses_its_service_account(tmp_path: Path) -> None:
    account = service_account(tmp_path / "sa")
    found = connect(None, None, POD, account)
    assert (found.context, found.server_url, found.namespace) == ("in-cluster", "https://10.96.0.1:443", "argo")
    assert (
        connect(None, None, POD | {"KUBERNETES_SERVICE_HOST": "fd00::1"}, account).server_url == "https://[fd00::1]:443"
    )
    with pytest.raises(NotConfigured, match="KUBERNETES_SERVICE_HOST is not set"):
        connect(None, None, {}, account)


def test_in_cluster_connection_defaults_to_port_443_and_an_empty_namespace(tmp_path: Path) -> None:
    account = service_account(tmp_path / "sa")
    (account / "namespace").unlink()
    found = connect(None, None, {"KUBERNETES_SERVICE_HOST": "10.96.0.1"}, account)
    assert (found.server_url, found.namespace) == ("https://10.96.0.1:443", "")
    other = POD | {"KUBERNETES_SERVICE_PORT": "6443"}
    assert connect(None, None, other, account).endpoint.ca_file == str(account / "ca.crt")
    assert connect(None, None, other, account).server_url == "https://10.96.0.1:6443"


def test_a_rotated_token_is_read_after_a_minute_and_on_401(tmp_path: Path) -> None:
    account, seconds = service_account(tmp_path / "sa"), [0.0]
    found = connect(None, None, POD, account, monotonic=lambda: seconds[0])
    assert found.get_auth_header() == "Bearer one"
    service_account(account, "two")
    seconds[0] = 59
    assert found.get_auth_header() == "Bearer one"
    seconds[0] = 60
    assert found.get_auth_header() == "Bearer two"
    service_account(account, "three")
    found.reload_credentials()
    assert found.get_auth_header() == "Bearer three"
    service_account(account, "")
    found.reload_credentials()
    with pytest.raises(NotConfigured, match="token of the pod's ServiceAccount: is empty"):
        found.get_auth_header()


@pytest.mark.parametrize(("file", "expected"), [("token", "a token"), ("ca.crt", "the authority of the API server")])
def test_missing_token_or_ca_file_is_named_in_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, file: str, expected: str
) -> None:
    """Check that a missing token or CA file is reported before the first request, and not as a missing kubeconfig,
    which no pod has.
    """
    monkeypatch.setenv("HOME", str(tmp_path))
    account = service_account(tmp_path / "sa")
    (account / file).unlink()
    sentence = f"{file} of the pod's ServiceAccount: No such file or directory, expected {expected}. Next: check"
    with pytest.raises(NotConfigured) as error:
        connect(None, None, POD, account)
    assert str(error.value).startswith(sentence)


def test_token_with_invalid_characters_raises_an_error_that_does_not_reveal_the_token(tmp_path: Path) -> None:
    account = service_account(tmp_path / "sa", "two\nlines")
    with pytest.raises(NotConfigured, match=r"^the pod's ServiceAccount: the token contains invalid characters"):
        connect(None, None, POD, account)
