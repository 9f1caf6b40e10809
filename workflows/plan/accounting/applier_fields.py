"""The fields of Argo CD and Flux objects, grouped by what an edit of them can change."""


def _source_fields(*names: str) -> list[str]:
    """Return the paths of these fields in an Application, which has either `source` or `sources`."""
    fields = []
    for name in names:
        fields += [f"spec.source.{name}", f"spec.sources.*.{name}"]
    return fields


TIMING_FIELDS = (
    "spec.interval",
    "spec.retryInterval",
    "spec.timeout",
    "spec.dependsOn",
    "spec.wait",
    "spec.healthChecks",
    "spec.healthCheckExprs",
    "spec.maxHistory",
    "spec.test",
    "spec.info",
    "spec.chart.spec.interval",
    "spec.revisionHistoryLimit",
    "spec.syncPolicy.retry",
    "spec.install.remediation",
    "spec.upgrade.remediation",
    "metadata.finalizers",
)
"""The fields of an applier or a Flux source that decide when something is applied, but not what."""
RENDERED_FIELDS = (
    "apiVersion",
    "spec.path",
    "spec.targetNamespace",
    "spec.namePrefix",
    "spec.nameSuffix",
    "spec.patches",
    "spec.patchesJson6902",
    "spec.patchesStrategicMerge",
    "spec.components",
    "spec.commonMetadata",
    "spec.postBuild",
    "spec.values",
    "spec.valuesFrom",
    "spec.releaseName",
    "spec.chart.spec.valuesFiles",
    "spec.chart.spec.chart",
    "spec.prune",
    "spec.deletionPolicy",
    *_source_fields("path", "directory.recurse", "directory.include", "directory.exclude"),
    *_source_fields("helm.valueFiles", "helm.values", "helm.valuesObject", "helm.parameters", "helm.releaseName"),
    *_source_fields("kustomize.patches", "kustomize.components", "kustomize.namespace", "kustomize.namePrefix"),
    *_source_fields(
        "kustomize.nameSuffix", "kustomize.commonLabels", "kustomize.commonAnnotations", "kustomize.replicas"
    ),
)
"""The fields whose effect shows in the rendered objects."""
SOURCE_SELECTING_FIELDS = (
    "spec.sourceRef",
    "spec.chartRef",
    "spec.chart",
    "spec.sourceHydrator",
    *_source_fields("repoURL", "targetRevision", "ref"),
)
"""The fields that can point an applier at another repository, revision or chart, which `plan` does not fetch."""
