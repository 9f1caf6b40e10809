package main

import (
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const finalizer = prefix + "host"

// tendMetalMachine binds a host to a MetalMachine, or releases it.
func (l *lab) tendMetalMachine(ctx context.Context, metalMachine *unstructured.Unstructured, objects inventory) {
	h := l.hostOf(metalMachine.GetNamespace(), metalMachine.GetName())
	if metalMachine.GetDeletionTimestamp() != nil {
		l.release(ctx, metalMachine, h)
		return
	}
	if !l.hasBootstrapData(metalMachine) {
		return
	}
	finalizers := metalMachine.GetFinalizers()
	if !slices.Contains(finalizers, finalizer) && !l.setFinalizers(ctx, metalMachine, append(finalizers, finalizer)) {
		return
	}
	if h == nil {
		if h = l.chooseHost(metalMachine, objects); h == nil || !l.bind(ctx, metalMachine, h) {
			return
		}
	}
	l.publishMetalMachine(ctx, metalMachine, h)
}

func (l *lab) hasBootstrapData(metalMachine *unstructured.Unstructured) bool {
	for _, reference := range metalMachine.GetOwnerReferences() {
		if reference.Kind != "Machine" {
			continue
		}
		owner, err := l.machineList.ByNamespace(metalMachine.GetNamespace()).Get(reference.Name)
		return err == nil && get[string](owner.(*unstructured.Unstructured), "spec", "bootstrap", "dataSecretName") != ""
	}
	return false
}

// chooseHost returns nil if the MetalMachine has to wait.
func (l *lab) chooseHost(metalMachine *unstructured.Unstructured, objects inventory) *host {
	if pinned := get[string](metalMachine, "spec", "serverRef", "name"); pinned != "" {
		if h := l.hosts[pinned]; h != nil && h.claim == nil { // Sidero does not ask whether it is clean
			return h
		}
		return nil
	}
	class := objects.named(serverClassGVR, get[string](metalMachine, "spec", "serverClassRef", "name"))
	if class == nil {
		return nil
	}
	for _, h := range l.membersOf(class) {
		if h.stage == clean && h.claim == nil && !h.cordoned {
			return h
		}
	}
	return nil
}

func (l *lab) bind(ctx context.Context, metalMachine *unstructured.Unstructured, h *host) bool {
	holder := &claim{metalMachine.GetNamespace(), metalMachine.GetName(), metalMachine.GetUID()}
	spec := fields{"metalMachineRef": fields{"kind": "MetalMachine", "namespace": holder.namespace, "name": holder.name, "uid": string(holder.uid)}}
	if get[string](metalMachine, "spec", "serverRef", "name") == "" {
		spec["serverClassRef"] = fields{"kind": "ServerClass", "name": get[string](metalMachine, "spec", "serverClassRef", "name")}
	}
	binding := &unstructured.Unstructured{Object: fields{"spec": spec}}
	binding.SetGroupVersionKind(infrastructure.WithKind("ServerBinding"))
	binding.SetName(h.uuid)
	binding.SetLabels(metalMachine.GetLabels())
	if _, err := l.dyn.Resource(bindingGVR).Create(ctx, binding, metav1.CreateOptions{}); err != nil {
		record("binding failed", "host", h.hostname, "error", err.Error())
		return false
	}
	h.claim = holder
	record("host bound", "host", h.hostname, "server", h.uuid, "metal-machine", holder.name)
	return true
}

// publishMetalMachine reports the MetalMachine as ready once it is bound, and its addresses once Talos runs.
func (l *lab) publishMetalMachine(ctx context.Context, metalMachine *unstructured.Unstructured, h *host) {
	if get[string](metalMachine, "spec", "providerID") == "" {
		spec := fields{"providerID": h.providerID(), "serverRef": fields{"kind": "Server", "name": h.uuid}}
		if !l.merge(ctx, metalMachineGVR, metalMachine, fields{"spec": spec}) {
			return
		}
	}
	status := fields{}
	if !get[bool](metalMachine, "status", "ready") {
		status["ready"] = true
	}
	if h.servesClaim() && firstAddress(metalMachine) == "" {
		status["addresses"] = []fields{{"type": "InternalIP", "address": h.addr}, {"type": "Hostname", "address": h.hostname}}
	}
	if len(status) > 0 {
		l.merge(ctx, metalMachineGVR, metalMachine, fields{"status": status}, "status")
	}
}

func (h *host) providerID() string { return "sidero://" + h.uuid }

// release deletes the binding in one round, and lets the MetalMachine go in the next. Nothing happens to the host.
func (l *lab) release(ctx context.Context, metalMachine *unstructured.Unstructured, h *host) {
	if h == nil {
		finalizers := metalMachine.GetFinalizers()
		if i := slices.Index(finalizers, finalizer); i >= 0 {
			l.setFinalizers(ctx, metalMachine, slices.Delete(finalizers, i, i+1))
		}
		return
	}
	if err := l.dyn.Resource(bindingGVR).Delete(ctx, h.uuid, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
		record("release failed", "host", h.hostname, "error", err.Error())
		return
	}
	h.claim = nil
	if h.system != nil {
		h.system.released = true
	}
	record("host freed", "host", h.hostname, "server", h.uuid)
}

func (l *lab) setFinalizers(ctx context.Context, metalMachine *unstructured.Unstructured, finalizers []string) bool {
	return l.merge(ctx, metalMachineGVR, metalMachine, fields{"metadata": fields{"finalizers": finalizers}})
}
