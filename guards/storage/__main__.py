"""Entry point of a storage step's pod: `python -m guards.storage PHASE`, with a hook's values in the environment."""

import os
import sys

from guards.storage.pod import StepPod

if __name__ == "__main__":
    sys.exit(StepPod().main(" ".join(sys.argv[1:]), os.environ.get("ROLLOUT_VALUES", "")))
