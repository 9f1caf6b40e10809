"""Loading kubeconfigs: errors for invalid files, and the values read from valid ones."""

from pathlib import Path
from typing import Any

import pytest
from kubernetes.client import Configuration

from guards.kube.api.connect import connect
from guards.kube.api.official_client import _endpoint
from guards.kube.errors import NotConfigured
from tests.guards.kube.api.credentials.test_connect import NOWHERE, environ, kubeconfig, plugin

ANONYMOUS = """
clusters: [{name: c, cluster: {server: "http://127.0.0.1:1"}}]
contexts: [{name: a, context: {cluster: c}}]
"""


def said(path: Path | str, context: str | None = None) -> str:
    """Return the error message from connecting with this kubeconfig, without the file name prefix."""
    with pytest.raises(NotConfigured) as caught:
        connect(str(path), context, {}, NOWHERE)
    return str(caught.value).removeprefix(f"{path}: ")


@pytest.mark.thorough
def test_current_context_of_the_first_kubeconfig_file_overrules_those_of_later_files(
    tmp_path: Path,
) -> None:
    """Other tools may use the current-context of a later kubeconfig file.

    An explicitly named context leaves no such ambiguity.
    """
    files = [kubeconfig(tmp_path / name, name, name) for name in ("mgmt", "work", "home")]
    assert connect(None, None, environ(*files, files[0]), NOWHERE).overridden_contexts == ("work", "home")
    assert connect(None, "mgmt", environ(*files), NOWHERE).overridden_contexts == ()


def test_kubeconfig_context_without_a_namespace_or_user_loads_as_an_anonymous_connection(tmp_path: Path) -> None:
    (tmp_path / "config").write_text(ANONYMOUS)
    found = connect(str(tmp_path / "config"), "a", {}, NOWHERE)
    assert (found.context, found.namespace, found.get_auth_header()) == ("a", "", None)


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"a: 1\nb: c: d\n", "is not YAML (line 2)"),
        (b"\xff\xfe", "is not YAML"),
        (b"- a\n", "is empty or not a mapping"),
        (b"", "is empty or not a mapping"),
    ],
)
def test_invalid_kubeconfig_error_describes_the_problem(tmp_path: Path, data: bytes, problem: str) -> None:
    (tmp_path / "config").write_bytes(data)
    assert said(tmp_path / "config") == f"{problem}, expected a kubeconfig. Next: kubectl config view"


def test_unreadable_kubeconfig_error_includes_os_error() -> None:
    assert said("/proc/self/mem") == "Input/output error. Next: ls -l /proc/self/mem"


@pytest.mark.parametrize(
    ("contexts", "asked", "problem"),
    [
        ("", None, "no current-context (contexts: none). Next: pass --context NAME"),
        ("null, {}, {name: b}, {name: a}", None, "no current-context (contexts: a, b). Next: pass --context NAME"),
        ("", "prod", "no context 'prod'. Next: kubectl config get-contexts"),
        ("{name: home}, {name: edge}", "prod",
         "no context 'prod'; did you mean 'edge'? Next: kubectl config get-contexts"),
        ("{name: edge}, {name: production}", "prod-eu",
         "no context 'prod-eu'; did you mean 'production'? Next: kubectl config get-contexts"),
    ],
)  # fmt: skip
def test_unknown_or_unset_context_error_suggests_existing_contexts(
    tmp_path: Path, contexts: str, asked: str | None, problem: str
) -> None:
    (tmp_path / "config").write_text(f"contexts: [{contexts}]")
    assert said(tmp_path / "config", asked) == problem


def test_kubeconfig_error_names_the_cluster_if_a_context_refers_to_one_that_is_not_defined(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("contexts: [{name: a, context: {cluster: gone, user: a}}]\nclusters: []")
    assert "Expected object with name gone" in said(tmp_path / "config", "a")


def test_a_kubeconfig_is_read_and_never_written(tmp_path: Path) -> None:
    """The official loader would write a renewed token into the file while kubectl may be using it."""
    token = '{"credential": {"access_token": "fresh", "token_expiry": "2999-01-01T00:00:00Z"}}'
    command = plugin(tmp_path / "plugin", f"echo '{token}'")["exec"]["command"]
    user: dict[str, Any] = {"auth-provider": {"name": "gcp", "config": {"cmd-path": command, "cmd-args": "a"}}}
    file = kubeconfig(tmp_path / "c", "a", "a", **user)
    before = file.read_bytes()
    assert connect(str(file), None, {}, NOWHERE).get_auth_header() == "Bearer fresh"
    assert file.read_bytes() == before


@pytest.mark.parametrize("name", ["BearerToken", "authorization"])
def test_token_is_found_whether_the_kubernetes_client_stores_it_as_bearer_token_or_as_authorization(name: str) -> None:
    loaded = Configuration(api_key={name: "Bearer one"})
    assert _endpoint(loaded, "context a").get_auth_header() == "Bearer one"
    loaded.api_key[name] = "Bearer one\ntwo"
    with pytest.raises(NotConfigured, match=r"^context a: the token contains invalid characters"):
        _endpoint(loaded, "context a").get_auth_header()


def test_unknown_current_context_error_suggests_closest_name(tmp_path: Path) -> None:
    (tmp_path / "config").write_text("current-context: mgnt\ncontexts: [{name: mgmt}]")
    assert "'mgnt'; did you mean 'mgmt'?" in said(tmp_path / "config")
