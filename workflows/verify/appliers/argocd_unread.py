"""Tell the user about a part of an Argo CD Application that `verify` cannot render, such as a plugin's output.

The remedy is always to let Argo CD render the Application, and to verify that output instead.
"""

from guards.core.wording import join_truncated
from workflows.verify import shell
from workflows.verify.findings import VerifyFinding, build_and_verify_command, make_error
from workflows.verify.kustomize.build import Build
from workflows.verify.objects import Object
from workflows.yamls.located import YamlNode


def format_verify_command(app: Object) -> str:
    return build_and_verify_command(format_manifests_command(app))


def format_manifests_command(app: Object) -> str:
    return f"argocd app manifests {shell.name_or_placeholder(app.name, 'APPLICATION')}"


def unsupported_feature_errors(build: Build, app: Object, node: YamlNode, text: str) -> list[VerifyFinding]:
    """Return an error about a feature that `verify` cannot evaluate, if the build has objects that it checks."""
    affected = [str(item) for item in build.objects if item.is_checked_kind]
    if not affected:
        return []
    message = f"{text} ({join_truncated(affected)}), and verify does not follow it"
    return [make_error("unread", app, node.place, message, next=format_verify_command(app))]
