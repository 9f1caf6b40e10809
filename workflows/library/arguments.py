"""Validate and convert the arguments that the functions of the Python API share."""

import os
from datetime import timedelta

from guards.library.arguments import RunParameters
from guards.parameters import format_parameters
from guards.shared.messages.text import short_repr
from workflows.library.errors import RunError, translate_errors
from workflows.site import Site
from workflows.site.model import as_site
from workflows.terminal.target import ErrorHints, Target, build_target

HINTS = ErrorHints('pass cluster="{}"', "correct the arguments")
"""The advice in an error about the arguments, worded for a Python caller instead of the command line."""


def resolve_target(
    site: Site | str | os.PathLike[str],
    cluster: str | None,
    parameters: RunParameters | None,
    namespace: str | None,
) -> Target:
    """Return the namespace and parameters of the run to submit. Raise RunError if an argument is invalid."""
    if not isinstance(cluster, str | None):
        raise RunError(f"cluster is {short_repr(cluster)}, expected NAME or NAMESPACE/NAME")
    if not isinstance(namespace, str | None):
        raise RunError(f"namespace is {short_repr(namespace)}, expected a name")

    values = {}
    if cluster is not None:
        values["clusterName"] = cluster
    for name, text in parameters_as_text(parameters).items():
        if name == "clusterName" and cluster not in (None, text):
            raise RunError(f"cluster is {cluster!r}, but the parameter {name} is {text!r}. Next: pass only one")
        values[name] = text
    with translate_errors():
        return build_target(as_site(site), namespace, values, HINTS)


def refuse_empty(**names: object) -> None:
    """Raise RunError for an empty name, which would select the default."""
    for argument, name in names.items():
        if isinstance(name, str) and not name.replace(",", " ").strip():
            raise RunError(f"{argument} is empty. Next: give it a value, or leave it out")


def parameters_as_text(parameters: RunParameters | None) -> dict[str, str]:
    """Return the parameters as the strings that a Workflow takes. Raises RunError."""
    try:
        return format_parameters(parameters)
    except ValueError as error:
        raise RunError(str(error)) from error


def parse_timeout(timeout: float | timedelta | None) -> timedelta | None:
    """Return the timeout as a timedelta, or None for no limit. Raise RunError if it has another type."""
    if not isinstance(timeout, int | float | timedelta | None):
        raise RunError(f"timeout is {short_repr(timeout)}, expected seconds or a timedelta")
    if timeout is None or isinstance(timeout, timedelta):
        return timeout
    return timedelta(seconds=timeout)
