"""Find the kubeconfig files and select a context from them, as kubectl does, including the user that it impersonates.

The official client, which loads the context's credentials, takes current-context from the *last* file. With two files
it may thus use a different cluster than kubectl, so the context is selected here and passed to it by name.
"""

import difflib
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from urllib.parse import quote

import yaml

from guards.kube.api import proxies
from guards.kube.api.endpoint import Connection, Endpoint
from guards.kube.api.official_client import load_endpoint
from guards.kube.errors import NotConfigured
from guards.kube.ports import Object
from guards.shared.files import may_exist, read_limited
from guards.shared.messages.remedies import command_remedy, safe_remedy

_MIN_SUGGESTION_SIMILARITY = 0.3  # from 0 to 1: how close a context's name must be to a mistyped one

_VIEW_CONTEXT = command_remedy("kubectl config view --minify")


def connect_with_kubeconfig(kubeconfig: str | None, context: str | None, environ: Mapping[str, str]) -> Connection:
    """Return the connection for the given or current context of the given or default files.

    Raise NotConfigured if a file or the context is missing or invalid.
    """
    files = _find_files(kubeconfig, environ)
    documents = [_read_kubeconfig(path) for path in files]
    namespaces = _namespaces_by_context(documents)
    path_list = os.pathsep.join(str(path) for path in files)

    current_contexts = [document["current-context"] for document in documents if document.get("current-context")]
    overridden_contexts: tuple[str, ...] = ()
    if not context and current_contexts:
        context = current_contexts[0]  # as with kubectl, the first file wins
        overridden_contexts = tuple(str(name) for name in current_contexts if name != context)
    context_name = _require_context(context, sorted(namespaces), path_list)

    context_label = f"context {context_name}"
    user_name = _find_entry(documents, "context", context_name).get("user")
    user = _find_entry(documents, "user", user_name)
    headers = _impersonation_headers(user, context_label)

    def load() -> Endpoint:
        endpoint = load_endpoint(path_list, context_name)
        return replace(endpoint, proxy_url=proxies.select_proxy(endpoint, environ, context_label), headers=headers)

    return Connection(
        context=context_name, namespace=namespaces[context_name], load=load, overridden_contexts=overridden_contexts
    )


def _require_context(name: str | None, known_names: list[str], path_list: str) -> str:
    if not name:
        choices = ", ".join(known_names) or "none"
        raise NotConfigured(f"{path_list}: no current-context (contexts: {choices})").advising(
            safe_remedy("pass --context NAME")
        )
    if name in known_names:
        return name

    close_matches = difflib.get_close_matches(name, known_names, cutoff=_MIN_SUGGESTION_SIMILARITY)
    suggestions = close_matches or known_names
    hint = f"; did you mean {suggestions[0]!r}?" if suggestions else ""
    raise NotConfigured(f"{path_list}: no context {name!r}{hint}").advising(
        command_remedy("kubectl config get-contexts")
    )


def _find_files(kubeconfig: str | None, environ: Mapping[str, str]) -> list[Path]:
    """Return the existing kubeconfig files to read. An explicitly named file must exist, as with kubectl."""
    if kubeconfig:
        if not _may_be_file(Path(kubeconfig).expanduser()):
            raise NotConfigured(f"--kubeconfig {kubeconfig}: no such file").advising(
                command_remedy(f"ls -l {kubeconfig}")
            )
        return [Path(kubeconfig).expanduser()]

    path_list = environ.get("KUBECONFIG", "")
    paths = [Path(part).expanduser() for part in path_list.split(os.pathsep) if part]
    if not paths:
        paths = [Path("~/.kube/config").expanduser()]
    existing_paths = [path for path in paths if _may_be_file(path)]
    if not existing_paths:
        problem = "there is no ~/.kube/config"
        if path_list:
            problem = f"KUBECONFIG={path_list} names no existing file"
        raise NotConfigured(f"no cluster configured: {problem}").advising(
            safe_remedy("pass --kubeconfig FILE, or set KUBECONFIG")
        )
    return existing_paths


def _may_be_file(path: Path) -> bool:
    """Count an inaccessible file too. If it were skipped, the next one could select another cluster."""
    return path.is_file() if path.exists() else may_exist(path)


def _read_kubeconfig(path: Path) -> Object:
    try:
        document = yaml.safe_load(read_limited(path).decode())
    except OSError as error:
        raise NotConfigured(f"{path}: {error.strerror}").advising(command_remedy(f"ls -l {path}")) from error
    except (ValueError, yaml.YAMLError) as error:
        # Omit the parser's message and do not chain the error: it quotes the line, which may hold a token.
        mark = getattr(error, "problem_mark", None)
        where = f" (line {mark.line + 1})" if mark else ""
        raise NotConfigured(f"{path}: is not YAML{where}, expected a kubeconfig").advising(
            command_remedy("kubectl config view")
        ) from None
    if not isinstance(document, dict):
        raise NotConfigured(f"{path}: is empty or not a mapping, expected a kubeconfig").advising(
            command_remedy("kubectl config view")
        )
    return document


def _namespaces_by_context(documents: list[Object]) -> dict[str, str]:
    """Return the namespace of each context by name. For duplicate names, the first file wins."""
    namespaces: dict[str, str] = {}
    for document in documents:
        for entry in document.get("contexts") or []:
            if isinstance(entry, dict) and entry.get("name"):
                context = entry.get("context") or {}
                namespaces.setdefault(str(entry["name"]), str(context.get("namespace") or ""))
    return namespaces


def _find_entry(documents: list[Object], kind: str, name: object) -> Object:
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


def _impersonation_headers(user: Object, source: str) -> tuple[tuple[str, str], ...]:
    """Return the impersonation headers for a kubeconfig user.

    Raise NotConfigured for a field that cannot be sent, because dropping it would act with the real user's permissions.
    """
    extra = user.get("as-user-extra") or {}
    if not isinstance(extra, dict):
        raise NotConfigured(f"{source}: as-user-extra of its user is not a mapping").advising(_VIEW_CONTEXT)

    headers = []
    for field, header in (("as", "Impersonate-User"), ("as-uid", "Impersonate-Uid")):
        value = user.get(field)
        if value in (None, ""):
            continue
        if not _is_printable(value):
            raise _invalid_field_error(source, field, "a printable string")
        headers.append((header, value))

    for group in _require_strings(user.get("as-groups") or [], source, "as-groups"):
        headers.append(("Impersonate-Group", group))
    for key, values in extra.items():
        header = f"Impersonate-Extra-{quote(str(key), safe='')}"  # a header's name allows few characters
        for value in _require_strings(values, source, "as-user-extra"):
            headers.append((header, value))

    if headers and not user.get("as"):
        raise NotConfigured(f"{source}: its user has as-uid, as-groups or as-user-extra without as").advising(
            _VIEW_CONTEXT
        )
    return tuple(headers)


def _require_strings(values: object, source: str, field: str) -> list[str]:
    if not isinstance(values, list) or not all(_is_printable(value) for value in values):
        raise _invalid_field_error(source, field, "a list of printable strings")
    return values


def _is_printable(value: object) -> bool:
    return isinstance(value, str) and value.isprintable()


def _invalid_field_error(source: str, field: str, expected: str) -> NotConfigured:
    return NotConfigured(f"{source}: {field} of its user is invalid, expected {expected}").advising(_VIEW_CONTEXT)
