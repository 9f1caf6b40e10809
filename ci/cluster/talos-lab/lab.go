package main

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

var (
	machineGVR    = schema.GroupVersionResource{Group: "cluster.x-k8s.io", Version: "v1beta2", Resource: "machines"}
	clusterGVR    = schema.GroupVersionResource{Group: "cluster.x-k8s.io", Version: "v1beta2", Resource: "clusters"}
	devMachineGVR = schema.GroupVersionResource{Group: "infrastructure.cluster.x-k8s.io", Version: "v1beta2", Resource: "devmachines"}
	tcpGVR        = schema.GroupVersionResource{Group: "controlplane.cluster.x-k8s.io", Version: "v1alpha3", Resource: "taloscontrolplanes"}
)

// lab is level-triggered: a watch or a timer wakes it, then it compares everything with what it should be. mu guards
// clusters and machines against the API calls; requests to a workload cluster are made without it.
type lab struct {
	kube                       kubernetes.Interface
	dyn                        dynamic.Interface
	namespace, subnet, version string
	reboot, boot, nodeReady    time.Duration
	machineList, devList       cache.GenericLister
	clusterList                cache.GenericLister
	mu                         sync.Mutex
	clusters                   map[string]*cluster
	machines                   map[types.UID]*machine
	hosts                      map[string]*host // by UUID
}

func (l *lab) serve(ctx context.Context) error {
	wake := make(chan struct{}, 1)
	poke := func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
	handler := cache.ResourceEventHandlerFuncs{AddFunc: func(any) { poke() }, UpdateFunc: func(any, any) { poke() }, DeleteFunc: func(any) { poke() }}
	factory := dynamicinformer.NewFilteredDynamicSharedInformerFactory(l.dyn, 0, l.namespace, nil)
	for gvr, lister := range map[schema.GroupVersionResource]*cache.GenericLister{
		machineGVR: &l.machineList, devMachineGVR: &l.devList, clusterGVR: &l.clusterList} {
		informer := factory.ForResource(gvr)
		*lister = informer.Lister()
		if _, err := informer.Informer().AddEventHandler(handler); err != nil {
			return err
		}
	}
	factory.Start(ctx.Done())
	factory.WaitForCacheSync(ctx.Done())
	record("serving", "subnet", l.subnet, "node-ready", l.nodeReady.String())
	var sidero sideroWatch
	for {
		if sidero == nil && l.hasMetalCluster() {
			var err error
			if sidero, err = l.watchSidero(ctx, handler); err != nil {
				return err
			}
		}
		l.round(ctx, sidero.inventory())
		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func (l *lab) round(ctx context.Context, sidero inventory) {
	if sidero != nil {
		l.provide(ctx, sidero)
	}
	l.observe(ctx)
	for _, c := range slices.Collect(maps.Values(l.clusters)) { // only this goroutine changes the map
		l.tend(ctx, c)
	}
}

// observe brings machines in line with the Machine objects. An in-memory machine is there from the moment its VM is
// provisioned until the DevMachine is deleted. One on a host is there from its installation until the host is wiped.
func (l *lab) observe(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seen, used := map[types.UID]bool{}, map[*cluster]bool{}
	objects, _ := l.machineList.List(labels.Everything())
	for _, o := range objects {
		obj := o.(*unstructured.Unstructured)
		dev, h := l.infrastructureOf(obj)
		if dev == nil && h == nil {
			continue
		}
		owner, err := l.clusterList.ByNamespace(obj.GetNamespace()).Get(obj.GetLabels()[clusterLabel])
		if err != nil || get[string](owner.(*unstructured.Unstructured), "spec", "controlPlaneRef", "kind") != "TalosControlPlane" {
			continue // a kubeadm cluster has no Talos secrets, and they would be asked for in every round
		}
		m := l.machines[obj.GetUID()]
		if m == nil {
			if h != nil {
				m = l.adoptOnHost(ctx, obj, h)
			} else {
				m = l.adopt(ctx, obj, dev)
			}
			if m == nil {
				continue
			}
			l.machines[m.uid] = m
			record("machine up", "machine", m.name, "node", m.node, "address", m.addr)
		}
		seen[m.uid], used[m.cluster] = true, true
		m.cluster.notes = owner.(*unstructured.Unstructured).GetAnnotations()
		l.see(ctx, m, obj)
	}
	for uid, m := range l.machines {
		if seen[uid] {
			continue
		}
		if m.host != nil && m.host.system == m { // freed, and still running
			used[m.cluster] = true
			continue
		}
		if e := m.member(); e != nil {
			e.m = nil // it went without leaving etcd
		}
		m.listen(l, "down")
		delete(l.machines, uid)
		record("machine gone", "machine", m.name)
	}
	maps.DeleteFunc(l.clusters, func(_ string, c *cluster) bool { return !used[c] })
}

// infrastructureOf returns the provisioned DevMachine or the installed host of a Machine, or neither.
func (l *lab) infrastructureOf(obj *unstructured.Unstructured) (*unstructured.Unstructured, *host) {
	name := get[string](obj, "spec", "infrastructureRef", "name")
	switch get[string](obj, "spec", "infrastructureRef", "kind") {
	case "MetalMachine":
		if h := l.hostOf(obj.GetNamespace(), name); h != nil && h.servesClaim() {
			return nil, h
		}
	case "DevMachine":
		cached, err := l.devList.ByNamespace(obj.GetNamespace()).Get(name)
		if err != nil {
			return nil, nil
		}
		dev := cached.(*unstructured.Unstructured)
		if get[bool](dev, "status", "initialization", "provisioned") && dev.GetDeletionTimestamp() == nil {
			return dev, nil
		}
	}
	return nil, nil
}

func get[T any](o *unstructured.Unstructured, path ...string) T {
	v, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	t, _ := v.(T)
	return t
}

// tend does one cluster's share of a round: power, listeners, etcd membership, and the workload cluster's view of it.
func (l *lab) tend(ctx context.Context, c *cluster) {
	nodes := l.nodes(ctx, c)
	var mine []*machine
	l.mu.Lock()
	for _, m := range l.machines {
		if m.cluster != c {
			continue
		}
		mine = append(mine, m)
		l.power(ctx, m)
		c.membership(m, nodes[m.node] != nil, l.subnet)
		m.finishBoot(l.boot)
	}
	c.elect(0)
	l.mu.Unlock()
	if nodes == nil {
		for _, m := range mine {
			if !c.answered { // its first API server is what is missing
				l.free(ctx, m, true)
			}
		}
		return
	}
	c.answered = true
	l.mirrorLeader(ctx, c)
	for _, m := range mine {
		l.syncNode(ctx, m, nodes[m.node])
		if m.host != nil && nodes[m.node] != nil {
			l.heartbeat(ctx, m)
		}
		l.free(ctx, m, nodes[m.node] != nil)
	}
	if c.onHosts {
		l.syncMirrorPods(ctx, c, mine, nodes)
	}
}

// power starts a machine that has been away long enough, and opens or shuts its port.
func (l *lab) power(ctx context.Context, m *machine) {
	if m.down() && time.Since(m.rebootAt) > m.away(l.reboot) && m.bootsFromDisk() {
		m.reboots++
		if m.released { // it knows nothing of its Machine's deletion, so it registers its Node and joins etcd again
			m.deleting = false
		}
		l.annotate(ctx, m, m.restart())
		record("machine booting", "machine", m.name, "boot-id", m.bootID)
	}
	mode := map[string]string{"down": "down", "maintenance": "maintenance"}[m.fault("apid")]
	if m.down() {
		mode = "down"
	}
	m.listen(l, mode)
}
