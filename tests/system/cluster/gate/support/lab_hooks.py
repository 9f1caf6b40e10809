"""The test hook that tests/system/cluster/gate/support/hooked.py configures. Only the function itself runs
in the hook's pod.
"""

from hera.workflows import script


@script()
def note(phase, suffix, **values):
    import json
    import os
    import ssl
    import sys
    import threading
    import time
    import urllib.error
    import urllib.request
    from pathlib import Path

    account = Path("/var/run/secrets/kubernetes.io/serviceaccount")
    server = f"https://{os.environ['KUBERNETES_SERVICE_HOST']}:{os.environ['KUBERNETES_SERVICE_PORT']}"

    def get(path):
        headers = {"Authorization": f"Bearer {(account / 'token').read_text()}"}
        context = ssl.create_default_context(cafile=account / "ca.crt")
        try:
            request = urllib.request.Request(server + path, headers=headers)
            return json.load(urllib.request.urlopen(request, context=context))
        except urllib.error.HTTPError as error:
            return {"code": error.code}

    def order():
        return get(f"/api/v1/namespaces/{values['namespace']}/configmaps/orders").get("data", {}).get(phase)

    permit = get(
        f"/apis/capi-rollout.github.io/v1alpha1/namespaces/{values['namespace']}/rolloutpermits/capi-rollout-lab"
    )
    told = values | {"phase": phase, "at": time.time(), "permitAccess": permit.get("code", 200)}
    print("told:", json.dumps(told), file=sys.stderr, flush=True)
    while order() == "hang":
        threading.Event().wait(1)
    if order() == "fail":
        # Reversed, so that only the log has the text, and not the Workflow's copy of this source.
        print("\x1b[31m" + "terc3s ,ksid elbasu on"[::-1], suffix, file=sys.stderr)
        sys.exit(7)
    return f"{values['machine']} {suffix}"
