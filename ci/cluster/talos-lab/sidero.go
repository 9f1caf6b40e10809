package main

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
)

var (
	metal          = schema.GroupVersion{Group: "metal.sidero.dev", Version: "v1alpha2"}
	infrastructure = schema.GroupVersion{Group: "infrastructure.cluster.x-k8s.io", Version: "v1alpha3"}

	serverGVR       = metal.WithResource("servers")
	serverClassGVR  = metal.WithResource("serverclasses")
	bindingGVR      = infrastructure.WithResource("serverbindings")
	metalMachineGVR = infrastructure.WithResource("metalmachines")
	metalClusterGVR = infrastructure.WithResource("metalclusters")
	sideroGVRs      = []schema.GroupVersionResource{serverGVR, serverClassGVR, bindingGVR, metalMachineGVR, metalClusterGVR}
)

// inventory holds Sidero's objects by resource, oldest first.
type inventory map[schema.GroupVersionResource][]*unstructured.Unstructured

// sideroWatch starts with the first Cluster that has a MetalCluster, because until then Sidero's CRDs need not exist.
type sideroWatch map[schema.GroupVersionResource]informers.GenericInformer

func (l *lab) hasMetalCluster() bool {
	return slices.ContainsFunc(oldestFirst(l.clusterList), func(owner *unstructured.Unstructured) bool {
		return get[string](owner, "spec", "infrastructureRef", "kind") == "MetalCluster"
	})
}

func (l *lab) watchSidero(ctx context.Context, handler cache.ResourceEventHandler) (sideroWatch, error) {
	watch := sideroWatch{}
	factory := dynamicinformer.NewDynamicSharedInformerFactory(l.dyn, 0)
	for _, gvr := range sideroGVRs {
		watch[gvr] = factory.ForResource(gvr)
		if _, err := watch[gvr].Informer().AddEventHandler(handler); err != nil {
			return nil, err
		}
	}
	factory.Start(ctx.Done())
	return watch, nil
}

// inventory is nil until every kind has been listed. It does not wait, so a missing CRD stops no other cluster.
func (w sideroWatch) inventory() inventory {
	if w == nil {
		return nil
	}
	objects := inventory{}
	for gvr, informer := range w {
		if !informer.Informer().HasSynced() {
			return nil
		}
		objects[gvr] = oldestFirst(informer.Lister())
	}
	return objects
}

func oldestFirst(lister cache.GenericLister) []*unstructured.Unstructured {
	listed, _ := lister.List(labels.Everything())
	var objects []*unstructured.Unstructured
	for _, obj := range listed {
		objects = append(objects, obj.(*unstructured.Unstructured))
	}
	slices.SortFunc(objects, func(a, b *unstructured.Unstructured) int {
		if order := a.GetCreationTimestamp().Compare(b.GetCreationTimestamp().Time); order != 0 {
			return order
		}
		return strings.Compare(a.GetName(), b.GetName())
	})
	return objects
}

func (objects inventory) named(gvr schema.GroupVersionResource, name string) *unstructured.Unstructured {
	for _, obj := range objects[gvr] {
		if obj.GetName() == name {
			return obj
		}
	}
	return nil
}

// provide is one round of what Sidero Metal's controllers do. The hosts in this process are the truth, and the objects
// follow them, so a cache that is behind cannot give one host to two machines.
func (l *lab) provide(ctx context.Context, objects inventory) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, metalCluster := range objects[metalClusterGVR] {
		if !get[bool](metalCluster, "status", "ready") {
			l.merge(ctx, metalClusterGVR, metalCluster, fields{"status": fields{"ready": true}}, "status")
		}
	}
	l.observeServers(objects)
	for _, metalMachine := range objects[metalMachineGVR] {
		l.tendMetalMachine(ctx, metalMachine, objects)
	}
	for _, server := range objects[serverGVR] {
		h := l.hosts[server.GetName()]
		h.advance(l.boot)
		l.publishServer(ctx, server, h)
	}
	for _, class := range objects[serverClassGVR] {
		l.publishClass(ctx, class)
	}
}

type fields = map[string]any

// merge patches an object, and returns whether that worked. The next round repeats what did not.
func (l *lab) merge(ctx context.Context, gvr schema.GroupVersionResource, obj *unstructured.Unstructured, change fields, subresource ...string) bool {
	patch, _ := json.Marshal(change)
	_, err := l.dyn.Resource(gvr).Namespace(obj.GetNamespace()).Patch(ctx, obj.GetName(), types.MergePatchType, patch, metav1.PatchOptions{}, subresource...)
	if err != nil {
		record("patch failed", "resource", gvr.Resource, "name", obj.GetName(), "error", err.Error())
	}
	return err == nil
}
