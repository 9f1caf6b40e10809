"""Submit and wait for runs through Argo Server's REST API, with the settings of a Hera `WorkflowsService`.

The service supplies the address, the credentials, the TLS settings and the HTTP session. Its own methods are not used:
they set no timeout, and follow redirects, which could create a Workflow twice. They also reject any response that does
not match Hera's models, even after creating a Workflow.

A response becomes a plain object or a KubeError, so that callers can treat Argo Server like the Kubernetes API.
"""

import queue
import re
import ssl
import threading
import warnings
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from urllib.parse import quote, urlsplit

from hera.workflows import WorkflowsService, models
from requests.adapters import HTTPAdapter

from guards.exits import Exit
from guards.kube.access import WORKFLOW, Kind
from guards.kube.api.clock import ServerClock
from guards.kube.errors import Forbidden, Invalid, KubeError, NotFound, Unauthenticated, Unreachable
from guards.kube.ports import Object
from workflows.terminal.problem import CommandError

REQUEST_TIMEOUT_SECONDS = 30.0  # for one request, from name resolution to the last byte

_URL = re.compile(r"https?://([\w.-]+|\[[0-9a-fA-F:.]+\])(:\d{1,5})?(/[\w.~%/-]*)?", re.ASCII)
"""Matches `http[s]://HOST[:PORT][/PATH]`, without credentials or a query. HOST may be an IPv6 address."""
_PRINTABLE_ASCII = re.compile(r"[ -~]*")
_MAX_MESSAGE_LENGTH = 500
_GRPC_NOT_FOUND = 5
_CHECK_ADDRESS_HINT = "Check ARGO_SERVER, ARGO_SECURE and ARGO_BASE_HREF"


def service_from_environment(environ: Mapping[str, str]) -> WorkflowsService:
    """Return a Hera client for the Argo Server, configured only from the argo CLI's environment variables."""
    address = environ["ARGO_SERVER"].strip().rstrip("/")
    if "://" not in address:
        scheme = "http" if environ.get("ARGO_SECURE") == "false" else "https"
        address = f"{scheme}://{address}"
    service = WorkflowsService(
        host=f"{address}/{environ.get('ARGO_BASE_HREF', '').strip('/')}",
        verify_ssl=environ.get("ARGO_INSECURE_SKIP_VERIFY") != "true",
    )

    token = environ.get("ARGO_TOKEN", "").strip()
    if len(token.split()) == 1:  # a bare token, without a scheme
        token = f"Bearer {token}"

    # Hera falls back to the credentials in `global_config`, and requests to ~/.netrc. Both may be for another server.
    service.token = token or None
    service.client_certs = None
    service.session.auth = lambda request: request
    if service.verify_ssl:
        service.session.mount("https://", _GoLikeAdapter())
    return service


class _GoLikeAdapter(HTTPAdapter):
    """Validates certificates as the argo CLI does. Python's default rejects a CA without keyUsage."""

    def __init__(self) -> None:
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        super().__init__()

    def build_connection_pool_key_attributes(self, *arguments: Any, **options: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*arguments, **options)
        return host, {**pool, "ssl_context": self._context}


@dataclass(frozen=True, slots=True)
class _Address:
    """Provides `connection.server_url`, as the Kubernetes client does."""

    server_url: str


class ArgoServer:
    """An `ArgoBackend` that calls the Argo Server of a Hera `WorkflowsService`.

    `owned` is true if the service was built from the environment variables, and false if the user supplied it.
    `close` closes the HTTP session only of an owned service.
    """

    def __init__(self, service: WorkflowsService, *, owned: bool) -> None:
        url = (service.host or "").rstrip("/")
        # The errors quote neither the URL nor the token, because both may contain a secret.
        if not _URL.fullmatch(url):
            source = "ARGO_SERVER with ARGO_BASE_HREF" if owned else "the service's host"
            raise CommandError(Exit.USAGE, f"{source} is not a valid address. Expected: https://HOST[:PORT][/PATH]")
        if not _PRINTABLE_ASCII.fullmatch(service.token or ""):
            raise CommandError(Exit.USAGE, "the Argo Server token is not one line of ASCII. Next: set ARGO_TOKEN again")
        if not service.verify_ssl:  # the user asked for this, and urllib3 would print a warning for each request
            hostname = re.escape(str(urlsplit(url).hostname))
            warnings.filterwarnings("ignore", f"Unverified HTTPS request .*'{hostname}'")

        self.connection = _Address(url)
        self._service = service
        self._owns_session = owned
        self.now: Callable[[], datetime] = ServerClock().now

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        collection = "workflows" if kind is WORKFLOW else "workflow-templates"
        path = f"{collection}/{quote(namespace, safe='')}/{quote(name, safe='')}"
        return self._call(f"get {kind.resource} {namespace}/{name}", kind, path, name=name)

    def create(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        workflow = models.Workflow.model_validate(body)
        request = models.WorkflowCreateRequest(workflow=workflow, server_dry_run=dry_run or None)
        text = request.model_dump_json(by_alias=True, exclude_none=True, exclude_defaults=True)
        path = f"workflows/{quote(namespace, safe='')}"
        try:
            return self._call(f"create {kind.resource} in {namespace}", kind, path, body=text.encode())
        except Unreachable as error:
            raise Unreachable(f"{error}; the Workflow may have been created") from None

    def wait(self, seconds: float) -> None:
        threading.Event().wait(seconds)

    def close(self) -> None:
        if self._owns_session:
            self._service.session.close()

    def _call(self, action: str, kind: Kind, path: str, *, name: str = "", body: bytes | None = None) -> Object:
        """Send a GET, or a POST of `body`, and return the object in the response.

        A failure raises the KubeError that the Kubernetes client would raise. `action` describes the request for
        the error message, and `name` is the name of the requested object, if it has one yet.
        """
        action = f"{action} on Argo Server {self.connection.server_url}"
        response = self._send(action, path, body)
        document: Object = {}
        with suppress(ValueError, TypeError):  # the body may not be JSON, or not a mapping
            document = {**response.json()}
        status = response.status_code
        message = self._redact(document.get("message", ""))

        if status == 200 and _is_stored_object(document):
            return document | {"apiVersion": f"{kind.group}/{kind.versions[0]}", "kind": kind.name}

        is_missing = bool(name) and document.get("code") == _GRPC_NOT_FOUND and name in message
        raise _error_for_status(action, status, message, reports_missing_object=is_missing)

    def _send(self, action: str, path: str, body: bytes | None) -> Any:
        """Send one HTTP request, with a limit on its total time.

        It runs in a thread because the `requests` library applies its timeout to each read, and not to the whole
        request.
        """
        outcomes: queue.SimpleQueue[Any] = queue.SimpleQueue()
        headers: dict[str, Any] = {"Authorization": self._service.token, "Content-Type": "application/json"}

        def send() -> None:
            try:
                response = self._service.session.request(
                    "POST" if body else "GET",
                    f"{self.connection.server_url}/api/v1/{path}",
                    headers=headers,
                    data=body,
                    verify=self._service.verify_ssl,
                    cert=self._service.client_certs,
                    timeout=REQUEST_TIMEOUT_SECONDS,
                    allow_redirects=False,
                )
                outcomes.put(response)
            except Exception as error:
                outcomes.put(error)

        threading.Thread(target=send, daemon=True).start()
        try:
            outcome = outcomes.get(timeout=REQUEST_TIMEOUT_SECONDS)
        except queue.Empty:
            raise Unreachable(f"{action}: no response within {REQUEST_TIMEOUT_SECONDS:g}s") from None
        if not isinstance(outcome, Exception):
            return outcome

        # `requests` wraps an error several times, and the innermost exception has the useful message.
        while cause := outcome.__cause__ or outcome.__context__:
            outcome = cause
        hint = _CHECK_ADDRESS_HINT
        if "CERTIFICATE_VERIFY_FAILED" in str(outcome):
            hint = "Set REQUESTS_CA_BUNDLE to the server's CA certificate"
        raise Unreachable(f"{action}: {self._redact(outcome)}. {hint}")

    def _redact(self, message: object) -> str:
        """Return text from the server or the HTTP library on one short line, without the token."""
        text = str(message)
        if words := (self._service.token or "").split():  # such as "Bearer SECRET"
            text = text.replace(words[-1], "<token>")
        return " ".join(text.split())[:_MAX_MESSAGE_LENGTH]


def _is_stored_object(document: Object) -> bool:
    """Return whether a response has the metadata that identifies a Kubernetes object."""
    metadata = document.get("metadata")
    if not isinstance(metadata, dict):
        return False
    return all(metadata.get(key) for key in ("name", "namespace", "uid"))


def _error_for_status(action: str, status: int, message: str, *, reports_missing_object: bool) -> KubeError:
    """Return the KubeError for a response that does not contain the requested object."""
    failure = f"{action}: HTTP {status}"
    if message:
        failure += f": {message}"

    if status == 401:
        return Unauthenticated(f"{failure}. Next: set a valid ARGO_TOKEN, or pass --context to use a kubeconfig")
    if status == 403:
        return Forbidden(failure)
    if status == 404 and reports_missing_object:
        return NotFound(failure)  # any other 404 comes from a proxy or a wrong path
    if status in (400, 409, 422) and message:
        return Invalid(failure)
    if status >= 500 or status == 429:
        return Unreachable(failure)
    return Unreachable(f"{failure}, which is not a response of Argo's API. {_CHECK_ADDRESS_HINT}")
