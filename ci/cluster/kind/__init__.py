"""The test management cluster as a single kind node, for users with Docker.

The package implements the subcommands, manages the node, installs components from registries, and runs talos-lab.
"""
