"""Build the CLI commands that messages suggest, and reword such suggestions for users of the Python API."""

import re

PROGRAM = "capi-rollout"
"""The name of the installed CLI, as used in suggested commands.

If the CLI was started under another name, its terminal output shows that name.
"""
MODULE_COMMAND = "python -m workflows"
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


def reword_for_python_api(message: str) -> str:
    """Return an error message with the Python API's argument names in place of the CLI's flags."""
    # `pass --context NAME` becomes `pass context`. A flag within a suggested kubectl command stays as it is.
    message = re.sub(r"(^|pass |check )--(context|kubeconfig)( NAME| FILE)?", r"\1\2", message)
    message = re.sub(r"pass -n$", "pass namespace", message)
    # `clusterName (--cluster-name): is required` becomes `clusterName: is required`.
    return re.sub(r" \(--[a-z-]+\):", ":", message)
