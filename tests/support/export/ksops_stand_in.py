#!/usr/bin/env python3
"""A fake ksops, since the real one is not available as a Go module. kustomize calls it, and it calls the real sops.

It is a kustomize exec function: it reads a ResourceList with the generator as functionConfig from stdin, and writes one
to stdout. It tests that kustomize finds the exported generator, that its files exist and are decrypted, and that a sops
failure fails the build. It does not reproduce the options or error messages of ksops.
"""

import subprocess
import sys

import yaml


def main() -> int:
    listed = yaml.safe_load(sys.stdin)
    items = []
    for name in listed["functionConfig"]["files"]:
        done = subprocess.run(["sops", "--decrypt", name], capture_output=True, text=True, check=False)
        if done.returncode:
            print(f"ksops stand-in: sops --decrypt {name}: {done.stderr.strip()}", file=sys.stderr)
            return 1
        items.extend(yaml.safe_load_all(done.stdout))
    yaml.safe_dump({"apiVersion": "config.kubernetes.io/v1", "kind": "ResourceList", "items": items}, sys.stdout)
    return 0


if __name__ == "__main__":
    sys.exit(main())
