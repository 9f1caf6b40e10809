"""Build the CLI commands that messages and exported manifests suggest."""

PROGRAM = "capi-rollout"
"""The name of the installed CLI, as used in suggested commands.

If the CLI was started under another name, its terminal output shows that name.
"""
MODULE = "python -m workflows"
"""The command that runs the CLI from a Git clone. Messages stored by earlier releases use this form."""


def cli_hint(verb: str, cluster: str, namespace: str = "", *flags: str) -> str:
    """Return a `capi-rollout VERB --cluster NAME` command line to suggest to the user.

    An empty namespace or flag is left out.
    """
    target = f"--cluster {cluster}", namespace and f"--cluster-namespace {namespace}"
    return " ".join(filter(None, (PROGRAM, verb, *target, *flags)))
