"""Entry point of a storage step's pod: `python -m guards.storage PHASE`, with a hook's values in the environment."""

import os
import sys

from guards.storage.pod import StepPod, build_sleep

if __name__ == "__main__":
    pod = StepPod(sleep=build_sleep(os.environ))
    sys.exit(pod.main(" ".join(sys.argv[1:]), os.environ.get("ROLLOUT_VALUES", "")))
