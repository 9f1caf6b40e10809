package main

import (
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// stage is what a host is doing. A freed host is one that is installed and has no claim.
type stage string

const (
	wiping     stage = "wiping"
	clean      stage = "clean"
	installing stage = "installing"
	installed  stage = "installed"
)

// host is a computer without a BMC. It outlives its Machines, and each of them gets its name, address and UUID.
type host struct {
	uuid, hostname, addr string
	accepted, cordoned   bool
	labels               map[string]string
	firmware             string // the fault in the Server's annotation lab.talos/firmware
	stage                stage
	since                time.Time
	claim                *claim    // nil without a ServerBinding
	installedFor         types.UID // the MetalMachine whose configuration is on the disk
	system               *machine  // the installation on the disk
	rebootLog            []rebootEntry
	published            string // what was last written to the Server
}

// claim names the MetalMachine to which a host is bound.
type claim struct {
	namespace, name string
	uid             types.UID
}

// rebootEntry is one Reboot call, whatever became of it.
type rebootEntry struct {
	Mode    string `json:"mode"`
	Bound   bool   `json:"bound"`
	Machine string `json:"machine"` // the Machine whose installation answered
}

func (h *host) enter(next stage) {
	h.stage, h.since = next, time.Now()
	record("host stage", "host", h.hostname, "server", h.uuid, "stage", string(next))
}

// advance takes the steps that need no help: Sidero's agent and the Talos installer reboot the host themselves.
func (h *host) advance(duration time.Duration) {
	isDue := time.Since(h.since) >= duration
	switch {
	case h.stage == wiping && h.accepted && isDue:
		h.enter(clean)
	case h.stage == clean && h.claim != nil:
		h.enter(installing)
	case h.stage == installing && h.claim == nil: // nothing is on the disk yet, so it ends up in the agent
		h.enter(wiping)
	case h.stage == installing && isDue:
		h.installedFor = h.claim.uid
		h.enter(installed)
	}
}

// servesClaim is false for a host that serverRef has bound without a wipe: it keeps its old configuration.
func (h *host) servesClaim() bool {
	return h.stage == installed && h.claim != nil && h.claim.uid == h.installedFor
}

// bootFirmware decides what a reboot through the firmware starts, and returns whether that is the installation on the disk.
func (h *host) bootFirmware() bool {
	switch {
	case h.firmware == "dead":
		return false
	case h.firmware == "disk-first":
		return true
	case h.claim != nil: // Sidero sends a bound host on to its disk
		return true
	}
	h.system, h.installedFor = nil, ""
	h.enter(wiping)
	return false
}

// hostOf returns the host that is bound to a MetalMachine, or nil.
func (l *lab) hostOf(namespace, name string) *host {
	for _, h := range l.hosts {
		if h.claim != nil && h.claim.namespace == namespace && h.claim.name == name {
			return h
		}
	}
	return nil
}
