"""Run seeds of the comparison with the real kustomize and helm, and print the wrong ones and the shares.

python -m tests.workflows.gitops.accounting.rendered FIRST LAST [--all]
python -m tests.workflows.gitops.accounting.rendered SEED FOLDER          leaves the repository there
"""

import os
import shutil
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from ci.cluster.settings import BIN
from tests.workflows.gitops.accounting.rendered.trial import summary, trial


def main(first: str, last: str, *flags: str) -> int:
    programs = {
        name: shutil.which(name, path=f"{BIN}{os.pathsep}{os.environ['PATH']}") or "" for name in ("kustomize", "helm")
    }
    if not all(programs.values()):
        sys.exit("kustomize and helm are needed. Next: scripts/install --tools")
    if not last.isdecimal():
        print(outcome := trial(int(first), programs, Path(last)))
        return outcome.is_wrong
    outcomes = []
    for seed in range(int(first), int(last) + 1):
        with TemporaryDirectory() as folder:
            outcomes.append(outcome := trial(seed, programs, Path(folder)))
        if outcome.is_wrong or "--all" in flags:
            print("WRONG " * outcome.is_wrong + str(outcome), flush=True)
    print(*summary(outcomes), sep="\n")
    return any(each.is_wrong for each in outcomes)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
