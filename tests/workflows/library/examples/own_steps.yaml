order:
- preflight
- etcd-snapshot
- control-plane
- storage
- workers
- smoke-test
- not-terminated
steps:
- name: etcd-snapshot
  template: etcd-snapshot
  when: '''{{=steps.preflight.outputs?.parameters?.decision ?? ''unknown''}}'' == ''roll'''
- name: storage
  template: storage
  when: '''{{steps.control-plane.status}}'' == ''Succeeded'''
- name: smoke-test
  template: smoke-test
  when: '''{{steps.workers.status}}'' == ''Succeeded'''
templates:
- container:
    args:
    - etcd
    - snapshot
    - /backup/{{workflow.name}}.db
    command:
    - /talosctl
    - --talosconfig=/talos/config
    - --nodes=192.168.10.11
    image: ghcr.io/siderolabs/talosctl:v1.13.9
    volumeMounts:
    - mountPath: /talos
      name: talos
    - mountPath: /backup
      name: backup
  name: etcd-snapshot
  volumes:
  - name: talos
    secret:
      secretName: etcd-backup
  - name: backup
    persistentVolumeClaim:
      claimName: etcd-backup
- container:
    command:
    - sh
    - -ec
    - wget -qO- http://rook-ceph-mgr.rook-ceph:9283/metrics | grep '^ceph_health_status 0'
    image: busybox:1.37
  name: storage
- container:
    command:
    - sh
    - -ec
    - wget -qO- http://podinfo.default:9898/healthz
    image: busybox:1.37
  name: smoke-test
