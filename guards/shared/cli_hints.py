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
    words = [PROGRAM, verb, f"--cluster {cluster}"]
    if namespace:
        words.append(f"--cluster-namespace {namespace}")
    words += flags
    return " ".join(word for word in words if word)
