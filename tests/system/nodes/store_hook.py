"""The afterMachine hook of the replicated store. Only the function runs in the pod."""

from hera.workflows import SecretVolume, script


@script(volumes=[SecretVolume(name="access", secret_name="store-hook", mount_path="/access")])
def rejoin(successor_node: str, peer_port: str, kubeconfig: str = "/access/kubeconfig") -> None:
    """Remove the members whose Node is gone, and add one on the successor. It is safe to repeat."""
    import base64
    import json
    import ssl
    import urllib.request
    from pathlib import Path

    config = json.loads(Path(kubeconfig).read_text())
    cluster, token = config["clusters"][0]["cluster"], config["users"][0]["user"]["token"]
    tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())

    def call(method, url, body, headers):
        request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
        with urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls)
        ).open(request, timeout=10) as response:
            return json.load(response)

    def kubernetes(method, path, body=None):
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/merge-patch+json"}
        return call(method, f"{cluster['server']}/api/v1/{path}", body, headers)

    nodes = {each["metadata"]["name"]: each for each in kubernetes("GET", "nodes")["items"]}
    address = {name: each["status"]["addresses"][0]["address"] for name, each in nodes.items()}
    pods = kubernetes("GET", "namespaces/default/pods?labelSelector=app=store")["items"]
    ready = [p["spec"]["nodeName"] for p in pods if any(c["ready"] for c in p["status"].get("containerStatuses", ()))]
    peer = [address[name] for name in ready if name in nodes][-1]

    def etcd(verb, **body):
        return call("POST", f"http://{peer}:2379/v3/cluster/member/{verb}", body, {})["members"]

    members, url = etcd("list", linearizable=True), f"http://{address[successor_node]}:{peer_port}"
    for gone in [each for each in members if each.get("name") and each["name"] not in nodes]:
        members = etcd("remove", ID=gone["ID"])
    if not any(url in each["peerURLs"] for each in members):
        members = etcd("add", peerURLs=[url])
    initial = ",".join(f"{each.get('name', successor_node)}={each['peerURLs'][0]}" for each in members)
    data = {"ETCD_INITIAL_CLUSTER": initial, "ETCD_INITIAL_CLUSTER_STATE": "existing"}
    kubernetes("PATCH", "namespaces/default/configmaps/store", {"data": data})
    kubernetes("PATCH", f"nodes/{successor_node}", {"metadata": {"labels": {"store": peer_port}}})
