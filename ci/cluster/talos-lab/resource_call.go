package main

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/cosi-project/runtime/api/v1alpha1"
	"github.com/cosi-project/runtime/pkg/resource"
	"github.com/cosi-project/runtime/pkg/resource/protobuf"
	clusterres "github.com/siderolabs/talos/pkg/machinery/resources/cluster"
	"github.com/siderolabs/talos/pkg/machinery/resources/hardware"
	"github.com/siderolabs/talos/pkg/machinery/resources/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func (c *call) getResource() (proto.Message, error) {
	req := c.req.(*v1alpha1.GetRequest)
	for _, res := range c.m.resources() {
		head := res.Metadata()
		if req.Type != head.Type() || req.Id != head.ID() {
			continue
		}
		if req.Namespace != "" && req.Namespace != head.Namespace() {
			continue
		}
		encoded, err := protobuf.FromResource(res)
		if err != nil {
			return nil, err
		}
		answer, err := encoded.Marshal()
		return &v1alpha1.GetResponse{Resource: answer}, err
	}
	return nil, status.Errorf(codes.NotFound, "resource %s(%s/%s@undefined) doesn't exist", req.Type, req.Namespace, req.Id)
}

// resources are the machine's status, the identity of its installation, and that of its host if it has one.
func (m *machine) resources() []resource.Resource {
	machineStatus := runtime.NewMachineStatus()
	machineStatus.TypedSpec().Stage = m.stage()
	machineStatus.TypedSpec().Status.Ready = m.stage() == runtime.MachineStageRunning && !m.unready()
	identity := clusterres.NewIdentity(clusterres.NamespaceName, clusterres.LocalIdentity)
	identity.TypedSpec().NodeID = m.installationID()
	if m.host == nil {
		return []resource.Resource{machineStatus, identity}
	}
	system := hardware.NewSystemInformation(hardware.SystemInformationID)
	system.TypedSpec().UUID = m.host.uuid
	return []resource.Resource{machineStatus, identity, system}
}

// installationID survives reboots and restarts of talos-lab, and differs for the next Machine on the same host.
func (m *machine) installationID() string {
	sum := sha256.Sum256([]byte(m.uid))
	return hex.EncodeToString(sum[:22]) // as long as Talos' own
}

func (m *machine) stage() runtime.MachineStage {
	if told, err := runtime.MachineStageString(m.fault("stage")); err == nil {
		return told
	}
	switch {
	case !m.rebootAt.IsZero():
		return runtime.MachineStageRebooting
	case !m.booted:
		return runtime.MachineStageBooting
	}
	return runtime.MachineStageRunning
}
