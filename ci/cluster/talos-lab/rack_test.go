package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	machineapi "github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/role"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/cache"
)

// rack is a world with one Server in the ServerClass "any". Each round of the lab takes at most one stage.
type rack struct {
	*world
	server string
}

func newRack(t *testing.T) *rack {
	r := &rack{newWorld(t), uuid.NewString()}
	r.c.workload = fake.NewClientset()
	r.edit(clusterGVR, "default", "homelab", fields{"spec": fields{"controlPlaneRef": fields{"kind": "TalosControlPlane"}}})
	r.create(serverClassGVR, "ServerClass", "", "any", fields{})
	r.create(serverGVR, "Server", "", r.server, fields{"spec": fields{"accepted": true, "hostname": "desk"}})
	t.Cleanup(func() {
		for _, m := range r.machines {
			m.shut()
		}
	})
	r.settle()
	return r
}

func (r *rack) create(gvr schema.GroupVersionResource, kind, namespace, name string, body fields) {
	obj := &unstructured.Unstructured{Object: fields{"metadata": fields{"name": name, "namespace": namespace, "uid": "uid-" + name}}}
	obj.SetGroupVersionKind(gvr.GroupVersion().WithKind(kind))
	if err := r.api.Tracker().Create(gvr, obj, namespace); err != nil {
		r.Fatal(err)
	}
	r.edit(gvr, namespace, name, body)
}

func (r *rack) edit(gvr schema.GroupVersionResource, namespace, name string, change fields) {
	if !r.merge(background, gvr, r.read(gvr, namespace, name), change) {
		r.Fatalf("cannot patch %s", name)
	}
}

// read returns nil for an object that does not exist.
func (r *rack) read(gvr schema.GroupVersionResource, namespace, name string) *unstructured.Unstructured {
	obj, _ := r.api.Resource(gvr).Namespace(namespace).Get(background, name, metav1.GetOptions{})
	return obj
}

func (r *rack) lister(gvr schema.GroupVersionResource) cache.GenericLister {
	list, err := r.api.Resource(gvr).List(background, metav1.ListOptions{})
	if err != nil {
		r.Fatal(err)
	}
	indexer := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	for i := range list.Items {
		_ = indexer.Add(&list.Items[i])
	}
	return cache.NewGenericLister(indexer, gvr.GroupResource())
}

func (r *rack) step() {
	objects := inventory{}
	for _, gvr := range sideroGVRs {
		objects[gvr] = oldestFirst(r.lister(gvr))
	}
	r.machineList, r.clusterList = r.lister(machineGVR), r.lister(clusterGVR)
	r.clusters["default/homelab"] = r.c // the lab forgets a cluster without machines
	r.round(background, objects)
}

func (r *rack) settle() {
	for range 6 {
		r.step()
	}
}

// order creates a control-plane Machine and its MetalMachine, as Cluster API does.
func (r *rack) order(name string, spec fields) {
	r.create(machineGVR, "Machine", "default", name, fields{
		"metadata": fields{"labels": fields{clusterLabel: "homelab", "cluster.x-k8s.io/control-plane": ""}},
		"spec":     fields{"infrastructureRef": fields{"kind": "MetalMachine", "name": name}, "bootstrap": fields{"dataSecretName": name}}})
	r.create(metalMachineGVR, "MetalMachine", "default", name, fields{
		"metadata": fields{"ownerReferences": []fields{{"kind": "Machine", "name": name}}}, "spec": spec})
}

var ofTheClass = fields{"serverClassRef": fields{"name": "any"}}

// running returns the machine of a new Machine on the rack's host.
func (r *rack) running(name string) *machine {
	r.order(name, ofTheClass)
	r.settle()
	m := r.hosts[r.server].system
	if m == nil || m.name != name {
		r.Fatalf("%s is not installed", name)
	}
	return m
}

// remove does what the control-plane provider and Cluster API do to delete a Machine.
func (r *rack) remove(m *machine) {
	r.c.remove(m.member())
	deleted := fields{"metadata": fields{"deletionTimestamp": time.Now().UTC().Format(time.RFC3339)}}
	r.edit(machineGVR, "default", m.name, deleted)
	r.edit(metalMachineGVR, "default", m.name, deleted)
	_ = r.c.workload.CoreV1().Nodes().Delete(background, m.node, metav1.DeleteOptions{})
	r.settle()
	if left := r.read(metalMachineGVR, "default", m.name).GetFinalizers(); len(left) > 0 {
		r.Fatalf("the MetalMachine is kept by %v", left)
	}
	_ = r.api.Tracker().Delete(metalMachineGVR, "default", m.name)
	_ = r.api.Tracker().Delete(machineGVR, "default", m.name)
	r.settle()
}

// powerCycle calls Reboot, and skips the time that the host is away.
func (r *rack) powerCycle(m *machine, mode machineapi.RebootRequest_Mode) {
	if _, err := r.dial(m, role.Operator).Reboot(background, &machineapi.RebootRequest{Mode: mode}); err != nil {
		r.Fatal(err)
	}
	r.mu.Lock()
	m.rebootAt = time.Now().Add(-2 * r.reboot)
	r.mu.Unlock()
}

// shown describes the Server by the fields that distinguish Sidero's stages.
func (r *rack) shown() string {
	server := r.read(serverGVR, "", r.server)
	text := fmt.Sprintf("bound=%t inUse=%t isClean=%t", r.read(bindingGVR, "", r.server) != nil,
		get[bool](server, "status", "inUse"), get[bool](server, "status", "isClean"))
	for _, condition := range get[[]any](server, "status", "conditions") {
		text += fmt.Sprintf(" %s=%s", condition.(fields)["type"], condition.(fields)["status"])
	}
	return text
}

func (r *rack) expect(want string) {
	r.Helper()
	if shown := r.shown(); shown != want {
		r.Fatalf("the Server shows %q, expected %q", shown, want)
	}
}

func (r *rack) hasNode() bool { return r.nodes(background, r.c)["desk"] != nil }
