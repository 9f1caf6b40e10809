"""Build the multi-architecture step image for a registry.

It builds without a container engine and prints the archive's path; --push uploads it with skopeo. The same files,
packages and zlib give the same digest.
"""

import argparse
import ipaddress
import sys
from collections.abc import Sequence
from pathlib import Path

from ci.image import build, debian


def main(words: Sequence[str] | None = None) -> int:
    top = argparse.ArgumentParser(prog="scripts/image", description=__doc__)
    top.add_argument("--push", metavar="REF", help="such as ghcr.io/you/guards:0.3.0; log in by `skopeo login`")
    top.add_argument("--arch", type=architectures, default=tuple(debian.MACHINES), help="default: amd64,arm64")
    arguments = top.parse_args(words)
    try:
        if arguments.push:
            debian.run("skopeo", "--version")  # fail now, not after minutes of building
        image = build.build_for(arguments.arch, arguments.push or "localhost/capi-rollout-guards:latest")
        if arguments.push:
            push(image.archive, arguments.push)
    except RuntimeError as error:
        print(f"scripts/image: {error}", file=sys.stderr)
        return 1
    print(f"{arguments.push}@{image.manifest}" if arguments.push else f"{image.archive} {image.manifest}")
    return 0


def architectures(text: str) -> tuple[str, ...]:
    names = tuple(dict.fromkeys(text.split(",")))
    unknown = [name for name in names if name not in debian.MACHINES]
    if unknown:
        raise argparse.ArgumentTypeError(f"{unknown[0]!r} is not one of {', '.join(debian.MACHINES)}")
    return names


def push(archive: Path, reference: str) -> None:
    """Push the archive to a registry unchanged, so that it keeps the digest that was built."""
    plain = ("--dest-tls-verify=false",) if on_this_machine(reference) else ()
    options = ("--all", "--preserve-digests", *plain)
    debian.run("skopeo", "--insecure-policy", "copy", *options, f"oci-archive:{archive}", f"docker://{reference}")


def on_this_machine(reference: str) -> bool:
    """Return whether the registry is on loopback, where plain HTTP is allowed, as with Docker."""
    host = reference.partition("/")[0].rpartition(":")[0].strip("[]")
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


if __name__ == "__main__":
    sys.exit(main())
