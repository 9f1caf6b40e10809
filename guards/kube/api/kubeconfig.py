"""Load a kubeconfig: select the context as kubectl does, and read it with the official client, including plugins.

The official client takes current-context from the *last* file, so with two files it may use a different cluster than
kubectl. The context is therefore selected here and passed by name. No other module imports that client: it is slow
to load, and the step image has it only for hooks.

Loading has two stages:

1. `connect_with_kubeconfig` reads the files as plain YAML, and selects the context. It returns a `Connection`, whose
   `overruled` lists the other current contexts that later files name.
2. When `Connection.load` is called, `_load_configuration` has the official client obtain the credentials, which may run
   a plugin. `_endpoint` and `_select_proxy` turn the result into an `Endpoint`: the URL, TLS settings, credentials and
   proxy with which our own client sends requests.
"""

import difflib
import logging
import os
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from guards.kube.api import proxies
from guards.kube.api.endpoint import Connection, Endpoint, validate_authorization
from guards.kube.api.impersonation import impersonation_headers
from guards.kube.errors import NotConfigured
from guards.shared.files import read_limited

if TYPE_CHECKING:
    from kubernetes.client import Configuration

_MIN_SUGGESTION_SIMILARITY = 0.3
"""How similar, from 0 to 1, a context's name must be to a mistyped name to count as a close match."""
EXPIRY_MARGIN_SECONDS = 5.0
"""How many seconds before its expiry a credential plugin's token is renewed.

A write that fails because of an expired token (401) is not retried.
"""


def connect_with_kubeconfig(kubeconfig: str | None, context: str | None, environ: Mapping[str, str]) -> Connection:
    """Return the connection for the given or current context of the given or default files.

    Raise NotConfigured if invalid.
    """
    files = _find_files(kubeconfig, environ)
    documents = [_read_kubeconfig(path) for path in files]
    namespaces = _namespaces_by_context(documents)
    path_list = os.pathsep.join(str(path) for path in files)

    current_contexts = [document["current-context"] for document in documents if document.get("current-context")]
    overruled: tuple[str, ...] = ()
    if not context and current_contexts:
        context = current_contexts[0]  # as with kubectl, the first file wins
        overruled = tuple(str(name) for name in current_contexts if name != context)
    chosen = _require_context(context, sorted(namespaces), path_list)

    context_label = f"context {chosen}"
    user_name = _find_entry(documents, "context", chosen).get("user")
    user = _find_entry(documents, "user", user_name)
    headers = impersonation_headers(user, context_label)

    def load() -> Endpoint:
        endpoint = _endpoint(_load_configuration(path_list, chosen), context_label)
        return replace(endpoint, proxy_url=_select_proxy(endpoint, environ, context_label), headers=headers)

    return Connection(context=chosen, namespace=namespaces[chosen], load=load, overruled=overruled)


def _require_context(name: str | None, known_names: list[str], path_list: str) -> str:
    """Return `name` if such a context exists. Otherwise, raise NotConfigured."""
    if not name:
        choices = ", ".join(known_names) or "none"
        raise NotConfigured(f"{path_list}: no current-context (contexts: {choices}). Next: pass --context NAME")
    if name in known_names:
        return name

    close_matches = difflib.get_close_matches(name, known_names, cutoff=_MIN_SUGGESTION_SIMILARITY)
    suggestions = close_matches or known_names
    hint = f"did you mean {suggestions[0]!r}? " if suggestions else ""
    raise NotConfigured(f"{path_list}: no context {name!r}; {hint}Next: kubectl config get-contexts")


def _find_files(kubeconfig: str | None, environ: Mapping[str, str]) -> list[Path]:
    """Return the existing kubeconfig files to read. An explicitly named file must exist, as with kubectl."""
    if kubeconfig:
        if not Path(kubeconfig).expanduser().is_file():
            raise NotConfigured(f"--kubeconfig {kubeconfig}: no such file. Next: ls -l {kubeconfig}")
        return [Path(kubeconfig).expanduser()]

    path_list = environ.get("KUBECONFIG", "")
    paths = [Path(part).expanduser() for part in path_list.split(os.pathsep) if part]
    if not paths:
        paths = [Path("~/.kube/config").expanduser()]
    existing = [path for path in paths if path.is_file()]
    if not existing:
        problem = f"KUBECONFIG={path_list} names no existing file" if path_list else "there is no ~/.kube/config"
        raise NotConfigured(f"no cluster configured: {problem}. Next: pass --kubeconfig FILE, or set KUBECONFIG")
    return existing


def _read_kubeconfig(path: Path) -> dict[str, Any]:
    try:
        document = yaml.safe_load(read_limited(path).decode())
    except OSError as error:
        raise NotConfigured(f"{path}: {error.strerror}. Next: ls -l {path}") from error
    except (ValueError, yaml.YAMLError) as error:
        # Omit the parser's message and do not chain the error: it quotes the line, which may hold a token.
        mark = getattr(error, "problem_mark", None)
        where = f" (line {mark.line + 1})" if mark else ""
        raise NotConfigured(f"{path}: is not YAML{where}, expected a kubeconfig. Next: kubectl config view") from None
    if not isinstance(document, dict):
        raise NotConfigured(f"{path}: is empty or not a mapping, expected a kubeconfig. Next: kubectl config view")
    return document


def _namespaces_by_context(documents: list[dict[str, Any]]) -> dict[str, str]:
    """Return the namespace of each context by name. For duplicate names, the first file wins."""
    namespaces: dict[str, str] = {}
    for document in documents:
        for entry in document.get("contexts") or []:
            if isinstance(entry, dict) and entry.get("name"):
                context = entry.get("context") or {}
                namespaces.setdefault(str(entry["name"]), str(context.get("namespace") or ""))
    return namespaces


def _find_entry(documents: list[dict[str, Any]], kind: str, name: object) -> Mapping[str, Any]:
    """Return the user or context of this name from the first file that has it. Empty if there is none."""
    for document in documents:
        entries = document.get(f"{kind}s")
        if not isinstance(entries, list):
            continue
        for entry in entries:
            if isinstance(entry, dict) and entry.get("name") == name:
                settings = entry.get(kind)
                return settings if isinstance(settings, dict) else {}
    return {}


def _load_configuration(path_list: str, context: str) -> "Configuration":
    """Load a context with the official client, which runs any credential plugin. `path_list` lists the files."""
    try:
        from kubernetes.client import Configuration
        from kubernetes.config import kube_config
    except ImportError as error:
        problem = "a kubeconfig is read by the official Kubernetes client, which is not installed"
        raise NotConfigured(f"{path_list}: {problem} ({error}). Next: pip install kubernetes") from error

    untyped_module: Any = kube_config
    with _loader_errors(path_list, context):
        merged_config = untyped_module.KubeConfigMerger(path_list).config
        loader = untyped_module.KubeConfigLoader(merged_config, context, config_base_path=None)

    def authenticate() -> "Configuration":
        fresh = Configuration()
        fresh.proxy = None  # the official client ignores NO_PROXY here; see _select_proxy
        with _loader_errors(path_list, context):
            loader.load_and_set(fresh)
        return fresh

    configuration = authenticate()
    lock = threading.Lock()

    def refresh(_: "Configuration") -> None:
        """Renew the token just before it expires.

        The Kubernetes Python client's own refresh function would run the credential plugin for every request in a
        token's last five minutes.
        """
        with lock:
            expiry = getattr(loader, "expiry", None)
            if not configuration.api_key or not expiry:
                return
            seconds_left = expiry.timestamp() - time.time()
            if seconds_left <= EXPIRY_MARGIN_SECONDS:
                configuration.api_key = authenticate().api_key

    configuration.refresh_api_key_hook = refresh  # type: ignore[assignment]  # inferred as None
    return configuration


@contextmanager
def _loader_errors(path_list: str, context: str) -> Iterator[None]:
    """Convert the errors that the official loader raises or logs into NotConfigured."""
    from kubernetes.config import ConfigException

    with _LoggedErrors() as errors:
        try:
            yield
        except (ConfigException, OSError, ValueError, TypeError, KeyError) as error:
            errors.messages.append(str(error))
    if errors.messages:
        # The loader only logs a failing credential plugin, and would go on without credentials.
        message = errors.messages[0]
        raise NotConfigured(f"{path_list}: context {context!r}: {message}. Next: kubectl --context {context} version")


def _select_proxy(endpoint: Endpoint, environ: Mapping[str, str], context_label: str) -> str | None:
    """Return the cluster's proxy-url, or else the environment's proxy.

    Errors omit the URL, which may hold a password.
    """
    if endpoint.proxy_url:
        origin = "its proxy-url"
        proxy = str(endpoint.proxy_url)
        fix = "kubectl config view --minify"
    else:
        try:
            selected = proxies.find_proxy_in_environment(endpoint.url, environ)
        except ValueError:
            raise NotConfigured(
                f"{context_label}: its server is not a URL. Next: kubectl config view --minify"
            ) from None
        if selected is None:
            return None
        origin, proxy = selected
        fix = f"correct {origin}, or add the API server to NO_PROXY"

    if not proxies.is_supported_proxy(proxy):
        raise NotConfigured(f"{context_label}: {origin} is neither http:// nor https:// with a valid host. Next: {fix}")
    return proxy


def _endpoint(configuration: "Configuration", context_label: str) -> Endpoint:
    """Convert the official client's configuration. `context_label` names the context in error messages."""

    def authorization() -> str | None:
        # This call also renews a credential plugin's token if it is about to expire.
        token = configuration.get_api_key_with_prefix("BearerToken", alias="authorization")
        if not token:
            return token
        stripped_token = token.strip()  # a tokenFile usually ends with a newline
        return validate_authorization(stripped_token, context_label)

    return Endpoint(
        url=str(configuration.host),
        get_auth_header=authorization,
        ca_file=configuration.ssl_ca_cert,
        cert_file=configuration.cert_file,
        key_file=configuration.key_file,
        verify_tls=configuration.verify_ssl,
        server_name=configuration.tls_server_name,
        proxy_url=configuration.proxy,
    )


class _LoggedErrors(logging.Handler):
    """A context manager that collects the errors logged to the root logger instead of printing them."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.messages.append(record.getMessage())

    def __enter__(self) -> "_LoggedErrors":
        logging.getLogger().addHandler(self)
        return self

    def __exit__(self, *_: object) -> None:
        logging.getLogger().removeHandler(self)
