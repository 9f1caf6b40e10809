"""Runs in a pod. Writes objects until /tmp/stop exists, then reads every acknowledged one back and prints figures."""

import json
import os
import threading
import time
import uuid
from itertools import pairwise

import rados

written, times = {}, [time.monotonic()]
with rados.Rados(conffile="/etc/ceph/ceph.conf") as cluster, cluster.open_ioctx("data") as pool:
    while not os.path.exists("/tmp/stop"):
        name, content = uuid.uuid4().hex, os.urandom(4096)
        pool.write_full(name, content)
        written[name] = content
        times.append(time.monotonic())
        threading.Event().wait(0.5)
with rados.Rados(conffile="/etc/ceph/ceph.conf") as cluster, cluster.open_ioctx("data") as pool:
    stored = {each.key for each in pool.list_objects()}
    lost = sum(name not in stored or pool.read(name) != content for name, content in written.items())
gap = max(later - earlier for earlier, later in pairwise(times))
print(json.dumps({"objects": len(written), "lost": lost, "longest gap": round(gap, 1)}))
