package main

import (
	"testing"

	"github.com/cosi-project/runtime/api/v1alpha1"
	machineapi "github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/role"
	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	showsInstalled = "bound=true inUse=true isClean=false PowerCycle=True PXEBooted=True"
	showsFreed     = "bound=false inUse=false isClean=false PowerCycle=True"
	showsWiping    = "bound=false inUse=false isClean=false PowerCycle=False"
	showsClean     = "bound=false inUse=false isClean=true PowerCycle=True"
	showsAllocated = "bound=true inUse=true isClean=false PowerCycle=True"

	force = machineapi.RebootRequest_FORCE
)

// textField asks the Talos API for a resource, and returns a field of its spec by number.
func (r *rack) textField(m *machine, request *v1alpha1.GetRequest, field protowire.Number) string {
	answer, err := v1alpha1.NewStateClient(r.connection(m, r.credential(m, role.Operator))).Get(background, request)
	if err != nil {
		r.Fatal(err)
	}
	for spec := answer.Resource.Spec.ProtoSpec; len(spec) > 0; {
		number, _, length := protowire.ConsumeField(spec)
		if number == field {
			text, _ := protowire.ConsumeString(spec[protowire.SizeTag(number):])
			return text
		}
		spec = spec[length:]
	}
	r.Fatalf("%s has no field %d", request.Type, field)
	return ""
}

func (r *rack) uuidOf(m *machine) string {
	return r.textField(m, &v1alpha1.GetRequest{Namespace: "hardware", Type: "SystemInformations.hardware.talos.dev", Id: "systeminformation"}, 5)
}

func (r *rack) installationOf(m *machine) string {
	return r.textField(m, &v1alpha1.GetRequest{Namespace: "cluster", Type: "Identities.cluster.talos.dev", Id: "local"}, 1)
}

func TestARebootedHostGoesThroughSiderosStagesAndReturnsWithItsNameAndAddress(t *testing.T) {
	for _, mode := range []machineapi.RebootRequest_Mode{machineapi.RebootRequest_POWERCYCLE, force} {
		r := newRack(t)
		old := r.running("cp-1")
		installation := r.installationOf(old)
		r.expect(showsInstalled)
		r.remove(old)
		r.order("cp-2", ofTheClass)
		r.powerCycle(old, mode)
		r.step() // it boots the agent
		r.boot = r.reboot
		r.step()
		r.expect(showsWiping)
		r.boot = 0
		for _, stage := range []string{showsClean, showsAllocated, showsInstalled} {
			r.step()
			r.expect(stage)
		}
		r.settle()
		successor, metalMachine := r.machines["uid-cp-2"], r.read(metalMachineGVR, "default", "cp-2")
		if successor.node != "desk" || !r.hasNode() {
			t.Errorf("no Node of the host's name, but %q", successor.node)
		}
		if addr := firstAddress(metalMachine); addr != old.addr {
			t.Errorf("address %s, before %s", addr, old.addr)
		}
		if id := get[string](metalMachine, "spec", "providerID"); id != "sidero://"+r.server {
			t.Errorf("providerID %s", id)
		}
		if id := r.uuidOf(successor); id != r.server {
			t.Errorf("UUID %s", id)
		}
		if r.installationOf(successor) == installation {
			t.Error("the installation id survived the wipe")
		}
	}
}

func TestAFreedHostKeepsAnsweringAndItsSuccessorWaits(t *testing.T) {
	r := newRack(t)
	old := r.running("cp-1")
	installation := r.installationOf(old)
	r.remove(old)
	r.order("cp-2", ofTheClass)
	r.settle()
	r.expect(showsFreed)
	if !old.serving {
		t.Fatal("its port is shut")
	}
	if r.installationOf(old) != installation {
		t.Error("the installation id has changed")
	}
	if r.hasNode() {
		t.Error("the kubelet registered twice in one boot")
	}
	if status := get[fields](r.read(metalMachineGVR, "default", "cp-2"), "status"); status != nil {
		t.Errorf("the successor has %v", status)
	}
	if available := get[[]any](r.read(serverClassGVR, "", "any"), "status", "serversAvailable"); len(available) != 1 {
		t.Errorf("available: %v", available)
	}
}

func TestTheOldInstallationReturnsWithItsNodeAndEtcdMember(t *testing.T) {
	for name, reboot := range map[string]struct {
		mode     machineapi.RebootRequest_Mode
		firmware any
	}{"kexec": {machineapi.RebootRequest_DEFAULT, nil}, "disk-first": {force, "disk-first"}} {
		t.Run(name, func(t *testing.T) {
			r := newRack(t)
			r.edit(serverGVR, "", r.server, fields{"metadata": fields{"annotations": fields{prefix + "firmware": reboot.firmware}}})
			old := r.running("cp-1")
			boot := old.bootID
			r.remove(old)
			r.powerCycle(old, reboot.mode)
			r.settle()
			r.expect(showsFreed)
			if old.bootID == boot {
				t.Error("the same boot as before")
			}
			if !r.hasNode() {
				t.Error("no stray Node")
			}
			if old.member() == nil {
				t.Error("no stray etcd member")
			}
		})
	}
}

func TestADeadHostStaysAwayUntilItIsRepaired(t *testing.T) {
	r := newRack(t)
	old := r.running("cp-1")
	r.remove(old)
	r.edit(serverGVR, "", r.server, fields{"metadata": fields{"annotations": fields{prefix + "firmware": "dead"}}})
	r.powerCycle(old, force)
	r.settle()
	r.expect(showsFreed)
	if old.serving {
		t.Error("it answers")
	}
	r.edit(serverGVR, "", r.server, fields{"metadata": fields{"annotations": fields{prefix + "firmware": nil}}})
	r.settle()
	r.expect(showsClean)
}

func TestEachRebootIsLoggedAndOneOfABoundHostWipesNothing(t *testing.T) {
	r := newRack(t)
	m := r.running("cp-1")
	r.powerCycle(m, force)
	r.settle()
	r.expect(showsInstalled)
	if m.reboots != 1 {
		t.Errorf("its installation has restarted %d times", m.reboots)
	}
	r.remove(m)
	r.powerCycle(m, machineapi.RebootRequest_POWERCYCLE)
	r.settle()
	want := `[{"mode":"FORCE","bound":true,"machine":"cp-1"},{"mode":"POWERCYCLE","bound":false,"machine":"cp-1"}]`
	if log := r.read(serverGVR, "", r.server).GetAnnotations()[prefix+"reboot-log"]; log != want {
		t.Errorf("log %s", log)
	}
}

func TestServerRefBindsAFreedHostWhichIsThenNeverWiped(t *testing.T) {
	r := newRack(t)
	old := r.running("cp-1")
	r.remove(old)
	r.order("cp-2", fields{"serverRef": fields{"name": r.server}})
	r.settle()
	r.powerCycle(old, force)
	r.settle()
	r.expect(showsAllocated)
	if r.machines["uid-cp-2"] != nil {
		t.Error("the successor is installed")
	}
}

func TestACordonedHostIsCleanButNotAllocated(t *testing.T) {
	r := newRack(t)
	r.edit(serverGVR, "", r.server, fields{"spec": fields{"cordoned": true}})
	r.order("cp-1", ofTheClass)
	r.settle()
	r.expect(showsClean)
}

func TestABoundHostKeepsItsInstallationOverARestartOfTheLab(t *testing.T) {
	r := newRack(t)
	before := r.running("cp-1")
	installation := r.installationOf(before)
	before.shut()
	r.hosts, r.machines = map[string]*host{}, map[types.UID]*machine{}
	r.step()
	r.expect(showsInstalled)
	if r.installationOf(r.machines["uid-cp-1"]) != installation {
		t.Error("the installation id has changed")
	}
}

func TestANodeOnAHostHasALease(t *testing.T) {
	r := newRack(t)
	r.running("cp-1")
	if _, err := r.c.workload.CoordinationV1().Leases("kube-node-lease").Get(background, "desk", metav1.GetOptions{}); err != nil {
		t.Error(err)
	}
}

func TestAMisspeltFirmwareFaultIsReported(t *testing.T) {
	r := newRack(t)
	r.edit(serverGVR, "", r.server, fields{"metadata": fields{"annotations": fields{prefix + "firmware": "disk"}}})
	r.step()
	if r.read(serverGVR, "", r.server).GetAnnotations()[prefix+"problem"] == "" {
		t.Error("no problem is reported")
	}
}
