"""The parts of the Argo WorkflowTemplates, which `workflows/template.py` puts together.

In the order of a run: `scopes` has preflight, the control plane, the workers and the waits; `rounds` has one machine's
replacement; `ending` has the last step and the report. `steps` describes the pod of each.

`assembly` finishes the manifest with what Hera cannot express (`talosctl`, `pinning`). The layout of the exported file
is in `key_order`, `captions` and `template_text`.
"""
