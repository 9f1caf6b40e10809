package main

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func (r *rack) expectReadyPods(want ...string) {
	r.Helper()
	list, _ := r.c.workload.CoreV1().Pods("kube-system").List(background, metav1.ListOptions{})
	var names []string
	for _, pod := range list.Items {
		if len(pod.Status.ContainerStatuses) == 1 && pod.Status.ContainerStatuses[0].Ready {
			names = append(names, pod.Name)
		}
	}
	if slices.Sort(names); !slices.Equal(names, want) || len(list.Items) != len(want) {
		r.Fatalf("%d pods, of which these are ready: %v; expected %v", len(list.Items), names, want)
	}
}

func TestMirrorPodsComeAndGoWithTheirNode(t *testing.T) {
	r := newRack(t)
	m := r.running("cp-1")
	r.settle()
	r.expectReadyPods("kube-apiserver-desk", "kube-controller-manager-desk", "kube-scheduler-desk")
	r.remove(m)
	r.expectReadyPods()
}

func TestAMachineBornWithoutStaticPodsHasANodeAndNoMirrorPods(t *testing.T) {
	r := newRack(t)
	r.edit(clusterGVR, "default", "homelab", fields{"metadata": fields{"annotations": fields{prefix + "births": `{"control-plane": {"static-pods": "absent"}}`}}})
	r.running("cp-1")
	r.settle()
	if !r.hasNode() {
		t.Fatal("there is no Node")
	}
	r.expectReadyPods()
}
