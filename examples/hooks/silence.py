"""Silence a Node's alerts in Alertmanager while its machine is replaced.

    hooks:
      beforeMachine:
        - {name: silence, python: "hooks/silence.py:create", with: {url: "http://alertmanager.example.org:9093"}}
      afterMachine:
        - {name: silence, python: "hooks/silence.py:expire", with: {url: "http://alertmanager.example.org:9093"}}

The silence matches alerts whose `label` equals the Node's name. If clusters share Node names and an Alertmanager, also
set `cluster_label`. It ends after `minutes` even if `expire` never runs. No Secret or RBAC permissions are needed.
"""

from hera.workflows import script


@script()
def create(
    namespace: str, machine: str, cluster: str, node: str, url: str = "http://alertmanager-operated.monitoring:9093",
    label: str = "node", cluster_label: str = "", minutes: str = "120",
) -> str:  # fmt: skip
    import json
    from datetime import UTC, datetime, timedelta
    from urllib.request import Request, urlopen

    if not node:
        return ""  # an empty value would match every alert that lacks the label
    labels = {label: node} | ({cluster_label: cluster} if cluster_label else {})
    now, silences = datetime.now(UTC), f"{url.rstrip('/')}/api/v2/silences"
    silence = {
        "matchers": [{"name": name, "value": value, "isRegex": False} for name, value in labels.items()],
        "startsAt": now.isoformat(),
        "endsAt": (now + timedelta(minutes=float(minutes))).isoformat(),
        "createdBy": "capi-rollout",
        "comment": f"Replacing Machine {namespace}/{machine}",
    }
    with urlopen(silences, timeout=30) as response:
        for old in json.load(response):
            same = old["comment"] == silence["comment"] and {m["name"]: m["value"] for m in old["matchers"]} == labels
            if same and old["status"]["state"] != "expired":
                silence |= {"id": old["id"], "startsAt": old["startsAt"]}  # a repeat extends it
    request = Request(silences, json.dumps(silence).encode(), {"Content-Type": "application/json"})
    with urlopen(request, timeout=30) as response:
        return str(json.load(response)["silenceID"])


@script()
def expire(namespace: str, machine: str, url: str = "http://alertmanager-operated.monitoring:9093") -> None:
    import json
    from urllib.request import Request, urlopen

    api = f"{url.rstrip('/')}/api/v2"
    with urlopen(f"{api}/silences", timeout=30) as response:
        silences = json.load(response)
    for silence in silences:
        ours = (silence["createdBy"], silence["comment"]) == (
            "capi-rollout",
            f"Replacing Machine {namespace}/{machine}",
        )
        if ours and silence["status"]["state"] != "expired":
            urlopen(Request(f"{api}/silence/{silence['id']}", method="DELETE"), timeout=30).close()
