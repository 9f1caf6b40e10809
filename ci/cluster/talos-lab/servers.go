package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
)

var firmwareFaults = []string{"disk-first", "dead"}

// observeServers keeps one host for each Server.
func (l *lab) observeServers(objects inventory) {
	for _, server := range objects[serverGVR] {
		h := l.hosts[server.GetName()]
		if h == nil {
			h = l.newHost(server, objects.named(bindingGVR, server.GetName()))
			l.hosts[h.uuid] = h
		}
		h.accepted, h.cordoned = get[bool](server, "spec", "accepted"), get[bool](server, "spec", "cordoned")
		h.labels, h.firmware = server.GetLabels(), server.GetAnnotations()[prefix+"firmware"]
	}
	for uuid, h := range l.hosts {
		if objects.named(serverGVR, uuid) == nil {
			h.system = nil
			delete(l.hosts, uuid)
		}
	}
}

// newHost starts in the agent, as a host that has just registered. A binding or an address is from before a restart of
// talos-lab.
func (l *lab) newHost(server, binding *unstructured.Unstructured) *host {
	h := &host{uuid: server.GetName(), hostname: get[string](server, "spec", "hostname"), addr: firstAddress(server)}
	if h.hostname == "" {
		h.hostname = "talos-" + h.uuid
	}
	if h.addr == "" {
		h.addr = l.unusedAddress(h.uuid)
	}
	_ = json.Unmarshal([]byte(server.GetAnnotations()[prefix+"reboot-log"]), &h.rebootLog) // a new Server has none
	if binding == nil {
		h.enter(wiping)
		return h
	}
	reference := func(key string) string { return get[string](binding, "spec", "metalMachineRef", key) }
	h.claim = &claim{reference("namespace"), reference("name"), types.UID(reference("uid"))}
	h.installedFor = h.claim.uid
	h.enter(installed)
	return h
}

// publishServer writes the host's stage as Sidero would, and the lab's own annotations.
func (l *lab) publishServer(ctx context.Context, server *unstructured.Unstructured, h *host) {
	status := fields{"status": h.serverStatus()}
	notes := fields{"metadata": fields{"annotations": h.serverNotes()}}
	text, _ := json.Marshal([]fields{status, notes})
	if string(text) == h.published {
		return
	}
	if l.merge(ctx, serverGVR, server, notes) && l.merge(ctx, serverGVR, server, status, "status") {
		h.published = string(text)
	}
}

func (h *host) serverStatus() fields {
	since := h.since.UTC().Format(time.RFC3339)
	powerCycle := fields{"type": "PowerCycle", "status": "True", "lastTransitionTime": since}
	if h.stage == wiping {
		powerCycle["status"], powerCycle["reason"] = "False", "InProgress"
	}
	conditions := []fields{powerCycle}
	if h.servesClaim() {
		conditions = append(conditions, fields{"type": "PXEBooted", "status": "True", "lastTransitionTime": since})
	}
	inUse := h.claim != nil
	isClean := h.stage == clean && !inUse
	return fields{
		"inUse": inUse, "isClean": isClean, "ready": inUse || isClean, "conditions": conditions,
		"power":     "on", // without a BMC, Sidero reports nothing else
		"addresses": []fields{{"type": "InternalIP", "address": h.addr}},
	}
}

func (h *host) serverNotes() fields {
	log, _ := json.Marshal(append([]rebootEntry{}, h.rebootLog...))
	problem := ""
	if h.firmware != "" && !slices.Contains(firmwareFaults, h.firmware) {
		problem = fmt.Sprintf("%sfirmware is %q: expected one of %v", prefix, h.firmware, firmwareFaults)
	}
	return fields{prefix + "reboot-log": string(log), prefix + "problem": orNull(problem)}
}

// membersOf returns the accepted hosts that have the labels of a ServerClass, by UUID.
func (l *lab) membersOf(class *unstructured.Unstructured) []*host {
	wanted, _, _ := unstructured.NestedStringMap(class.Object, "spec", "selector", "matchLabels")
	var members []*host
	for _, uuid := range slices.Sorted(maps.Keys(l.hosts)) {
		if h := l.hosts[uuid]; h.accepted && labels.SelectorFromSet(wanted).Matches(labels.Set(h.labels)) {
			members = append(members, h)
		}
	}
	return members
}

// publishClass lists a host that is not wiped yet as available, as Sidero does.
func (l *lab) publishClass(ctx context.Context, class *unstructured.Unstructured) {
	inUse, available := []any{}, []any{}
	for _, h := range l.membersOf(class) {
		if h.claim != nil {
			inUse = append(inUse, h.uuid)
		} else if !h.cordoned {
			available = append(available, h.uuid)
		}
	}
	status := fields{"serversInUse": inUse, "serversAvailable": available}
	if !reflect.DeepEqual(get[fields](class, "status"), status) {
		l.merge(ctx, serverClassGVR, class, fields{"status": status}, "status")
	}
}
