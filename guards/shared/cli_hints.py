"""Build the CLI commands that messages and exported manifests suggest."""

PROGRAM = "capi-rollout"
"""The installed command. The CLI replaces it in its terminal output if it was started under another name."""
MODULE = "python -m workflows"
"""The command that runs the CLI from a Git clone. Messages stored by earlier releases use this form."""


def cli_hint(verb: str, cluster: str, namespace: str = "", *flags: str) -> str:
    """Return a command for one Cluster. An empty namespace or flag is left out."""
    target = f"--cluster {cluster}", namespace and f"--cluster-namespace {namespace}"
    return " ".join(filter(None, (PROGRAM, verb, *target, *flags)))
