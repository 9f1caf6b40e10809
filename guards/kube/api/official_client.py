"""Load a kubeconfig context's server and credentials with the official client, which runs any credential plugin.

No other module imports that client: it is slow to load, and the step image has it only for hooks.
"""

import logging
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from guards.kube.api.endpoint import Endpoint, validate_authorization
from guards.kube.errors import NotConfigured
from guards.shared.messages.remedies import command_remedy

if TYPE_CHECKING:
    from kubernetes.client import Configuration

_EXPIRY_MARGIN_SECONDS = 5.0  # a plugin's token is renewed this early, because a write that gets a 401 is not retried


def load_endpoint(path_list: str, context: str) -> Endpoint:
    """Return the endpoint of a context. `path_list` names the files, in the format of $KUBECONFIG."""
    loader = _ContextLoader(path_list, context)
    configuration = loader.authenticate()
    configuration.refresh_api_key_hook = loader.renew_token  # type: ignore[assignment]  # inferred as None
    return _endpoint(configuration, f"context {context}")


class _ContextLoader:
    """The official loader for one context. Its failures are raised as NotConfigured."""

    def __init__(self, path_list: str, context: str) -> None:
        try:
            from kubernetes.client import Configuration
            from kubernetes.config import kube_config
        except ImportError as error:
            problem = "a kubeconfig is read by the official Kubernetes client, which is not installed"
            raise NotConfigured(f"{path_list}: {problem} ({error})").advising(
                command_remedy("pip install kubernetes")
            ) from error

        self._path_list = path_list
        self._context = context
        self._configuration_class = Configuration
        self._lock = threading.Lock()

        untyped_module: Any = kube_config
        with _loader_errors(path_list, context):
            merged_config = untyped_module.KubeConfigMerger(path_list).config
            self._loader = untyped_module.KubeConfigLoader(merged_config, context, config_base_path=None)

    def authenticate(self) -> Configuration:
        """Return a configuration with fresh credentials."""
        fresh = self._configuration_class()
        fresh.proxy = None  # the official client ignores NO_PROXY here; see `proxies.select_proxy`
        with _loader_errors(self._path_list, self._context):
            self._loader.load_and_set(fresh)
        return fresh

    def renew_token(self, configuration: Configuration) -> None:
        """Renew the token if it is about to expire.

        The official client's own hook would run the credential plugin for every request in a token's last five minutes.
        """
        with self._lock:
            expiry = getattr(self._loader, "expiry", None)
            if not configuration.api_key or not expiry:
                return
            seconds_left = expiry.timestamp() - time.time()
            if seconds_left <= _EXPIRY_MARGIN_SECONDS:
                configuration.api_key = self.authenticate().api_key


def _endpoint(configuration: Configuration, context_label: str) -> Endpoint:
    """Convert the official client's configuration. `context_label` names the context in error messages."""

    def get_auth_header() -> str | None:
        # This call also renews a credential plugin's token if it is about to expire.
        token = configuration.get_api_key_with_prefix("BearerToken", alias="authorization")
        if not token:
            return token
        return validate_authorization(token.strip(), context_label)  # a tokenFile usually ends with a newline

    return Endpoint(
        url=str(configuration.host),
        get_auth_header=get_auth_header,
        ca_file=configuration.ssl_ca_cert,
        cert_file=configuration.cert_file,
        key_file=configuration.key_file,
        verify_tls=configuration.verify_ssl,
        server_name=configuration.tls_server_name,
        proxy_url=configuration.proxy,
    )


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
        raise NotConfigured(f"{path_list}: context {context!r}: {message}").advising(
            command_remedy(f"kubectl --context {context} version")
        )


class _LoggedErrors(logging.Handler):
    """A context manager that collects the errors logged to the root logger instead of printing them."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.messages: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.messages.append(record.getMessage())

    def __enter__(self) -> _LoggedErrors:
        logging.getLogger().addHandler(self)
        return self

    def __exit__(self, *_: object) -> None:
        logging.getLogger().removeHandler(self)
