package main

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var staticPods = []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler"}

// syncMirrorPods publishes the static pods of control-plane machines as their kubelets would. It also deletes those of
// a Node that is gone, because the workload API server of hosts has no garbage collector.
func (l *lab) syncMirrorPods(ctx context.Context, c *cluster, machines []*machine, nodes map[string]*corev1.Node) {
	api := c.workload.CoreV1().Pods(metav1.NamespaceSystem)
	list, err := api.List(ctx, metav1.ListOptions{LabelSelector: "tier=control-plane"})
	if err != nil {
		return
	}
	wanted := map[string]*corev1.Pod{}
	for _, m := range machines {
		if node := nodes[m.node]; node != nil && m.controlPlane && !m.released && m.fault("static-pods") != "absent" {
			for _, component := range staticPods {
				wanted[component+"-"+node.Name] = mirrorPod(component, node)
			}
		}
	}
	for _, pod := range list.Items { // a request that fails is repeated in the next round
		want := wanted[pod.Name]
		delete(wanted, pod.Name)
		if want == nil || want.OwnerReferences[0].UID != pod.OwnerReferences[0].UID {
			_ = api.Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0))
		} else if len(pod.Status.ContainerStatuses) == 0 {
			pod.Status = runningStatus(pod.Spec.Containers[0])
			_, _ = api.UpdateStatus(ctx, &pod, metav1.UpdateOptions{})
		}
	}
	for _, pod := range wanted {
		_, _ = api.Create(ctx, pod, metav1.CreateOptions{})
	}
}

// mirrorPod has the labels of Talos, and the name, annotations and owner that a kubelet adds.
func mirrorPod(component string, node *corev1.Node) *corev1.Pod {
	digest, isController := string(node.UID), true
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			Name:   component + "-" + node.Name,
			Labels: map[string]string{"tier": "control-plane", "k8s-app": component, "component": component},
			Annotations: map[string]string{
				corev1.MirrorPodAnnotationKey: digest, "kubernetes.io/config.hash": digest, "kubernetes.io/config.source": "http"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: &isController}},
		},
		Spec: corev1.PodSpec{
			NodeName: node.Name, HostNetwork: true,
			Containers: []corev1.Container{{Name: component, Image: "registry.k8s.io/" + component + ":" + node.Status.NodeInfo.KubeletVersion}},
		},
	}
}

func runningStatus(container corev1.Container) corev1.PodStatus {
	now := metav1.Now()
	return corev1.PodStatus{
		Phase:      corev1.PodRunning,
		StartTime:  &now,
		Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: now}},
		ContainerStatuses: []corev1.ContainerStatus{{
			Name: container.Name, Image: container.Image, Ready: true,
			State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: now}}}},
	}
}
