"""Seeded bugs in the exported Kustomize overlays.

Each would deploy something that differs from the config file, or block an Argo CD sync.
"""

from tests.meta.seeded.bug import Bug

HOMELAB, ARGO_CD = "workflows/manifests/cluster.py", "workflows/manifests/argocd.py"
V, H = "tests/workflows/manifests/kustomize/test_overlays.py::", "tests/workflows/manifests/test_health.py::"
NEVER_BACK = H + "test_machine_deployment_is_healthy_throughout_rollout_so_next_wave_proceeds"
UNKNOWN = H + "test_argo_cd_does_not_show_a_control_plane_as_healthy_if_it_is_stale_unknown_failed_or_paused"

BUGS = (
    Bug(
        "w-workers-with-the-control-plane",
        HOMELAB,
        '_metadata(cluster, pool.name, wave="-1")',
        '_metadata(cluster, pool.name, wave="0")',
        "tests/workflows/manifests/kustomize/test_overlays.py::test_argo_cd_sync_waves_apply_the_control_plane_after_the_workers",
    ),
    Bug(
        "w-surge",
        HOMELAB,
        '"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}',
        '"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}',
        "tests/workflows/manifests/kustomize/test_overlays.py::test_exported_pools_use_rolling_update_with_zero_surge",
    ),
    Bug(
        "w-control-plane-surge",
        HOMELAB,
        '"rollingUpdate": {"maxSurge": 0}}',
        '"rollingUpdate": {"maxSurge": 1}}',
        "tests/workflows/manifests/kustomize/test_overlays.py::test_exported_pools_use_rolling_update_with_zero_surge",
    ),
    Bug(
        "w-template-keeps-its-name",
        HOMELAB,
        'json.dumps(_config("worker", pool), sort_keys=True).encode()',
        "b''",
        "tests/workflows/manifests/kustomize/test_overlays.py::test_changing_talos_patches_renames_talos_config_template_but_scaling_does_not",
    ),
    Bug(
        "w-reference-not-rewritten",
        HOMELAB,
        '                            "name": _config_name(pool),',
        '                            "name": pool.name,',
        "tests/workflows/manifests/kustomize/test_overlays.py::test_changing_talos_patches_renames_talos_config_template_but_scaling_does_not",
    ),
    Bug(
        "w-templates-pruned",
        HOMELAB,
        '"Prune=false"',
        '"PruneLast=true"',
        "tests/workflows/manifests/kustomize/test_overlays.py::test_talos_config_templates_are_exempt_from_argo_cd_pruning",
    ),
    Bug(
        "h-gate",
        ARGO_CD,
        'status = "Healthy", message = message}',
        'status = "Progressing", message = message}',
        NEVER_BACK,
    ),
    Bug("h-silent", ARGO_CD, 'message = obj.status.phase .. ", " .. message', "message = message", NEVER_BACK),
    Bug(
        "h-string-library",
        ARGO_CD,
        'obj.status.phase .. ", " .. message',
        'string.format("%s, %s", obj.status.phase, message)',
        NEVER_BACK,
    ),
    Bug("h-old-generation", ARGO_CD, "status.observedGeneration ~= obj.metadata.generation", "false", UNKNOWN),
    Bug("h-unknown-is-fine", ARGO_CD, 'condition.status ~= "True"', 'condition.status == "False"', UNKNOWN),
    Bug("h-nothing-is-fine", ARGO_CD, 'found["Ready"] == nil or ', "", UNKNOWN),
    Bug("h-any-version", ARGO_CD, " or status.version ~= spec.version", "", UNKNOWN),
    Bug("h-failed", ARGO_CD, "if status.failureMessage ~= nil then", "if false then", UNKNOWN),
    Bug("h-paused", ARGO_CD, 'annotations["cluster.x-k8s.io/paused"] ~= nil', "false", UNKNOWN),
    Bug(
        "h-etcd",
        ARGO_CD,
        '"MachinesSpecUpToDate", "Resized"',
        '"Resized"',
        H + "test_argo_cd_health_check_rates_a_talos_control_plane_as_progressing_during_its_rollout",
    ),
)
