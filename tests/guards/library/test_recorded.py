"""The public guards on objects recorded from real controllers."""

import subprocess
import sys


def test_importing_guards_loads_no_library_and_its_functions_need_no_hera() -> None:
    probe = "import sys, guards; print(*sys.modules); guards.preflight, guards.Cluster; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", probe], capture_output=True, text=True, check=True)
    at_first, after_use = (set(line.split()) for line in done.stdout.splitlines())
    assert not at_first & {"pydantic", "urllib3", "guards.core"}
    assert after_use & {"pydantic", "hera", "workflows", "kubernetes"} == {"pydantic"}
