package main

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordinationv1 "k8s.io/client-go/applyconfigurations/coordination/v1"
)

// heartbeat renews the Lease of a Node at a kubelet's pace. Only a real API server has Leases.
func (l *lab) heartbeat(ctx context.Context, m *machine) {
	l.mu.Lock()
	isSilent := m.down() || m.fault("node") == "off"
	l.mu.Unlock()
	if isSilent || time.Since(m.renewedAt) < 10*time.Second {
		return
	}
	spec := coordinationv1.LeaseSpec().WithHolderIdentity(m.node).WithLeaseDurationSeconds(40).WithRenewTime(metav1.NowMicro())
	lease := coordinationv1.Lease(m.node, corev1.NamespaceNodeLease).WithSpec(spec)
	options := metav1.ApplyOptions{FieldManager: "talos-lab", Force: true}
	if _, err := m.workload.CoordinationV1().Leases(corev1.NamespaceNodeLease).Apply(ctx, lease, options); err == nil {
		m.renewedAt = time.Now()
	}
}
