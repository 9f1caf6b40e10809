"""Translate the `helm` options of an Argo CD Application's source into the release that helm renders."""

import os
import re

from workflows.verify.appliers.argocd_directories import BRACED_LIST
from workflows.verify.appliers.argocd_unread import (
    format_verify_command,
)
from workflows.verify.appliers.context import RenderContext
from workflows.verify.chart_inputs import ChartRelease, serialize_values
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode


def read_helm_release(
    app: Object, source: YamlNode, spec: YamlNode, folder: str, context: RenderContext
) -> ChartRelease:
    """Return the release that Argo CD renders for a Helm source. Inline values override those from files."""
    entries = source.items("helm", "valueFiles")
    files = [(entry, _resolve_values_file(str(entry.value), folder, spec, context)) for entry in entries]
    optional = source.text("helm", "ignoreMissingValueFiles") == "True"
    texts = context.read_values_files(app, files, format_verify_command(app), optional=optional)
    values = source.at("helm", "valuesObject")
    texts.append(serialize_values(values) if values else source.text("helm", "values"))

    settings = tuple(map(_format_set_argument, source.items("helm", "parameters")))
    namespace = source.text("helm", "namespace") or spec.text("destination", "namespace")
    name = source.text("helm", "releaseName") or app.name
    paths = tuple(path for _, path in files if path)
    return ChartRelease(
        name,
        namespace,
        values_texts=tuple(filter(None, texts)),
        node=source,
        set_arguments=settings,
        values_files=paths,
    )


def _format_set_argument(parameter: YamlNode) -> str:
    """Return a Helm parameter as `name=value`, with commas escaped as Argo CD does, except in a `{a,b}` list."""
    value = parameter.text("value")
    if not BRACED_LIST.fullmatch(value):
        value = re.sub(r"(?<!\\),", r"\\,", value)
    return f"{parameter.text('name')}={value}"


def _resolve_values_file(name: str, folder: str, spec: YamlNode, context: RenderContext) -> str | None:
    """Resolve the path of a Helm values file. Return None if it is outside the tree.

    `$ref/path` is relative to the source named ref, and `/path` to the root of the same repository.
    """
    if not name.startswith(("$", "/")):
        return os.path.normpath(f"{folder}/{name}")
    ref, _, path = name.removeprefix("$").partition("/")
    if ref:
        urls = (source.text("repoURL") for source in spec.items("sources") if source.text("ref") == ref)
        if not any(context.is_this_repository(url) for url in urls):
            return None
    return context.repo_paths.find_file(path)
