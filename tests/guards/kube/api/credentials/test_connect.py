"""`connect` selects the same cluster and user as kubectl, or fails with a clear error."""

import os
import stat
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from guards.kube.access import MACHINE
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.errors import NotConfigured
from tests.guards.kube.api.conftest import PATIENT
from tests.guards.kube.api.credentials.test_service_account import POD, service_account
from tests.support.api.canary import plant
from tests.support.api.faulty import Faulty, failure

NOWHERE = Path("/nonexistent")


def kubeconfig(path: Path, context: str, current: str | None, server: str = "http://127.0.0.1:1", **user: Any) -> Path:
    document: dict[str, Any] = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": context, "cluster": {"server": server}}],
        "users": [{"name": context, "user": user or {"token": plant(f"token-of-{context}")}}],
        "contexts": [{"name": context, "context": {"cluster": context, "user": context, "namespace": f"ns-{context}"}}],
    }
    path.write_text(yaml.safe_dump(document | ({"current-context": current} if current is not None else {})))
    return path


def environ(*files: Path) -> dict[str, str]:
    return {"KUBECONFIG": os.pathsep.join(str(file) for file in files)}


@pytest.mark.thorough
def test_first_kubeconfig_file_with_a_current_context_selects_the_context(tmp_path: Path) -> None:
    none = kubeconfig(tmp_path / "none", "other", None)
    empty = kubeconfig(tmp_path / "empty", "another", "")
    first = kubeconfig(tmp_path / "first", "mgmt", "mgmt", "http://127.0.0.1:11")
    last = kubeconfig(tmp_path / "last", "work", "work", "http://127.0.0.1:22")
    found = connect(None, None, environ(tmp_path / "missing", none, empty, first, last), NOWHERE)
    assert (found.context, found.server_url, found.namespace) == ("mgmt", "http://127.0.0.1:11", "ns-mgmt")
    assert found.get_auth_header() == "Bearer token-of-mgmt"
    assert connect(None, None, environ(last, first), NOWHERE).context == "work"
    assert connect(None, "mgmt", environ(last, first), NOWHERE).server_url == "http://127.0.0.1:11"
    assert connect(str(last), None, environ(first), NOWHERE).context == "work", "the flag beats the environment"


def test_home_kubeconfig_is_used_as_last_resort(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(NotConfigured, match=r"no cluster configured: there is no ~/.kube/config\. Next: "):
        connect(None, None, {}, NOWHERE)
    (tmp_path / ".kube").mkdir()
    kubeconfig(tmp_path / ".kube/config", "home", "home")
    assert connect(None, None, {}, NOWHERE).context == "home"


def test_inaccessible_kubeconfig_is_not_skipped_for_the_next_one(tmp_path: Path) -> None:
    (tmp_path / "loop").symlink_to("loop")  # unlike a permission, a loop also stops root
    kubeconfig(tmp_path / "other", "other", "other")
    with pytest.raises(NotConfigured, match="loop/config: Too many levels"):
        connect(None, None, environ(tmp_path / "loop/config", tmp_path / "other"), NOWHERE)


def test_missing_kubeconfig_file_raises_not_configured(tmp_path: Path) -> None:
    with pytest.raises(NotConfigured, match=r"--kubeconfig .*: no such file\. Next: ls -l"):
        connect(str(tmp_path / "no"), None, {}, NOWHERE)
    with pytest.raises(NotConfigured, match=r"KUBECONFIG=.* names no existing file"):
        connect(None, None, environ(tmp_path / "no"), NOWHERE)


def plugin(path: Path, script: str) -> dict[str, Any]:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(path.stat().st_mode | stat.S_IXUSR)
    return {"exec": {"apiVersion": "client.authentication.k8s.io/v1", "command": str(path), "interactiveMode": "Never"}}


def test_a_credential_plugin_that_fails_is_an_error(tmp_path: Path) -> None:
    """The official Kubernetes client only logs a failing credential plugin, and would continue as an anonymous user."""
    file = kubeconfig(tmp_path / "c", "a", "a", **plugin(tmp_path / "plugin", "echo login first >&2; exit 3"))
    with pytest.raises(NotConfigured, match="login first"):
        connect(str(file), None, {}, NOWHERE)


def test_expired_token_from_a_kubeconfig_exec_plugin_is_renewed(tmp_path: Path) -> None:
    """The token is renewed at its `expirationTimestamp`, before the API server rejects it."""
    status = '{"token":"$(date +%N)","expirationTimestamp":"2020-01-01T00:00:00Z"}'
    credential = f'{{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{status}}}'
    file = kubeconfig(tmp_path / "c", "a", "a", **plugin(tmp_path / "plugin", f"cat << END\n{credential}\nEND"))
    found = connect(str(file), None, {}, NOWHERE)
    assert found.get_auth_header() != found.get_auth_header()


def test_a_short_lived_token_is_reused_until_it_expires(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expiry, runs = int(time.time()) + 240, tmp_path / "runs"
    status = f'{{"token":"run-$(wc -l < {runs})","expirationTimestamp":"{datetime.fromtimestamp(expiry, UTC):%FT%TZ}"}}'
    credential = f'{{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{status}}}'
    user = plugin(tmp_path / "plugin", f"echo >> {runs}\ncat << END\n{credential}\nEND")
    found = connect(str(kubeconfig(tmp_path / "c", "a", "a", **user)), None, {}, NOWHERE)
    monkeypatch.setattr("guards.kube.api.official_client.time", Mock(time=lambda: expiry - 30))
    assert {found.get_auth_header() for _ in range(10)} == {"Bearer run-1"}
    monkeypatch.setattr("guards.kube.api.official_client.time", Mock(time=lambda: expiry - 1))
    assert found.get_auth_header() == "Bearer run-2"
    plugin(tmp_path / "plugin", "echo login first >&2; exit 3")
    with pytest.raises(NotConfigured, match="login first"):
        found.get_auth_header()


def test_a_token_file_may_end_with_a_newline(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("from-a-file\n")
    file = kubeconfig(tmp_path / "c", "a", "a", tokenFile="token")
    assert connect(str(file), None, {}, NOWHERE).get_auth_header() == "Bearer from-a-file"


@pytest.mark.thorough
def test_pod_uses_kubeconfig_only_if_requested_or_service_account_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    account = service_account(tmp_path / "sa")
    (tmp_path / ".kube").mkdir()
    file = kubeconfig(tmp_path / ".kube/config", "a", "a")
    monkeypatch.setenv("HOME", str(tmp_path))
    assert connect(None, None, POD, account).context == "in-cluster"
    assert connect(str(file), None, POD, account).context == "a"
    assert connect(None, "a", POD, account).context == "a"
    assert connect(None, None, POD | environ(file), account).context == "a"
    assert connect(None, None, POD, NOWHERE).context == "a"


def test_kubeconfig_without_kubernetes_package_fails_with_install_hint(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "kubernetes.client", None)
    file = kubeconfig(tmp_path / "c", "a", "a")
    with pytest.raises(NotConfigured, match=r"c: .* is not installed.*Next: pip install kubernetes"):
        connect(str(file), None, {}, NOWHERE)


def test_kubeconfig_token_is_sent_in_authorization_header(tmp_path: Path, server: Faulty) -> None:
    """One release of the official Kubernetes Python client omitted the Authorization header."""
    file = kubeconfig(tmp_path / "c", "a", "a", server.url)
    client = Client(connect(str(file), None, {}, NOWHERE), PATIENT)
    server.script = [failure(404, "no")]
    with pytest.raises(Exception, match="HTTP 404"):
        client.list(MACHINE, "default", "", lambda item: item)
    client.close()
    assert server.seen[0].headers["authorization"] == "Bearer token-of-a"


@pytest.mark.parametrize("named", [None, "http://127.0.0.1:2", "https://127.0.0.1:2"])
def test_proxy_comes_from_proxy_url_and_not_from_official_client_defaults(
    tmp_path: Path, named: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", "http://127.0.0.1:1")
    file = kubeconfig(tmp_path / "c", "a", "a", "https://10.0.0.1:6443")
    if named:
        file.write_text(file.read_text().replace("server:", f"proxy-url: {named}\n    server:"))
    assert connect(str(file), None, {}, NOWHERE).endpoint.proxy_url == named


def test_unsupported_proxy_scheme_is_an_error(tmp_path: Path) -> None:
    file = kubeconfig(tmp_path / "c", "a", "a")
    file.write_text(file.read_text().replace("server:", "proxy-url: socks5://127.0.0.1:2\n    server:"))
    with pytest.raises(NotConfigured, match="context a: its proxy-url is neither http:// nor https://"):
        connect(str(file), None, {}, NOWHERE)
