"""Apply the user's `customize` function to the WorkflowTemplate.

The function gets the generated template as a Hera object, and changes it in place. The result must be a valid
WorkflowTemplate, and must pass the safety rules in `customize_rules`.
"""

import warnings
from typing import cast

from guards.shared.text import did_you_mean, printable, short_repr
from workflows.manifests.customize_rules import find_unsafe_changes
from workflows.manifests.differences import find_differing_paths
from workflows.manifests.isolated import WorkflowTemplate
from workflows.manifests.key_order import copy_key_order
from workflows.manifests.metadata import Manifest
from workflows.manifests.user_code import UserCodeLoader
from workflows.manifests.user_code_error import UserCodeError
from workflows.site import Site, SiteError

_MAX_ERROR_CHARS = 400


def apply_customize(site: Site, generated: Manifest) -> Manifest:
    """Return the WorkflowTemplate as the config file's `customize` function leaves it. Raises SiteError."""
    if site.customize is None or not site.hook_files.importable:
        return generated

    try:
        files = UserCodeLoader(site.hook_files.folder, site.image.reference)
        customized = _call_customize(files, site.customize, generated)
        _require_safe_changes(site, generated, customized)
    except UserCodeError as error:
        raise SiteError(f"customize ({site.customize}): {error}") from error

    ordered: Manifest = copy_key_order(generated, customized)
    return ordered


def _require_safe_changes(site: Site, generated: Manifest, customized: Manifest) -> None:
    # The backstop looks up finished runs, and so do the user's own Workflows, which run as `submitter`.
    needs_run_history = bool(site.backstop) or "submitter" in site.service_accounts
    violations = find_unsafe_changes(generated, customized, needs_run_history=needs_run_history)
    if violations:
        cause = "; ".join(f"it {violation}" for violation in violations)
        advice = "undo that; docs/python.md#change-the-exported-template lists what may change"
        raise UserCodeError(cause, advice)


def _call_customize(files: UserCodeLoader, location: str, generated: Manifest) -> Manifest:
    """Call the function at `location` (FILE:NAME) on the template, and return the resulting manifest."""
    template = _to_hera(generated)
    known_attributes = set(vars(template))
    return_value = files.call(location, template)
    if return_value is not None and return_value is not template:
        advice = "change the template that it is given, and return nothing"
        raise UserCodeError(f"it returns {short_repr(return_value)}", advice)

    # A misspelt assignment, such as `template.lables = ...`, adds an attribute that Hera would silently ignore.
    unknown_attributes = list(vars(template).keys() - known_attributes)
    if unknown_attributes:
        name = unknown_attributes[0]
        cause = f"a WorkflowTemplate has no {name}{did_you_mean(name, known_attributes)}".rstrip("?")
        raise UserCodeError(cause, "correct it")
    return _to_valid_manifest(template)


def _to_valid_manifest(template: WorkflowTemplate) -> Manifest:
    """Return the manifest. Hera validates no assignment, so it is read back to find wrong types and unknown keys."""
    advice = "use the classes of hera.workflows.models"
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # pydantic warns of a plain dict in place of a model, which is fine
            manifest: Manifest = template.to_dict()
        reloaded: Manifest = _to_hera(manifest).to_dict()
    except Exception as error:
        reason = printable(str(error), _MAX_ERROR_CHARS)
        raise UserCodeError(f"the template is invalid ({reason})", advice) from error

    path = next(find_differing_paths(manifest, reloaded), None)
    if path is not None:
        raise UserCodeError(f"Argo has no such field or value: {path}", advice)
    return reloaded  # without the nulls that Hera writes for its own Step


def _to_hera(manifest: Manifest) -> WorkflowTemplate:
    return cast(WorkflowTemplate, WorkflowTemplate.from_dict(manifest))
