package kubelet

import (
	"context"
	"fmt"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	podsv1alpha1 "k8s.io/kubelet/pkg/apis/pods/v1alpha1"
	podsapi "k8s.io/kubernetes/pkg/kubelet/apis/pods"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/kubeletconfig"
)

// maxPodListBytes is far above 110 pods of ordinary size; gRPC's default of 4 MiB is not.
const maxPodListBytes = 64 << 20

// Pods returns the pods of the kubelet in rootDir with the status that the kubelet holds in memory, which is newer than
// the API's while writes fail. It needs the feature gate PodsAPI.
func Pods(ctx context.Context, rootDir string) ([]*corev1.Pod, error) {
	socket := filepath.Join(rootDir, kubeletconfig.DefaultKubeletPodsAPIDirName, podsapi.Socket+".sock")
	// A connection per call: nothing stays open while nobody asks, and no reconnection backoff delays the first answer.
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, fmt.Errorf("connect to the kubelet: %w", err)
	}
	defer conn.Close()
	list, err := podsv1alpha1.NewPodsClient(conn).ListPods(ctx, &podsv1alpha1.ListPodsRequest{}, grpc.MaxCallRecvMsgSize(maxPodListBytes))
	if err != nil {
		return nil, fmt.Errorf("list the kubelet's pods: %w", err)
	}
	pods := make([]*corev1.Pod, len(list.Pods))
	for i, data := range list.Pods {
		pods[i] = &corev1.Pod{}
		if err := pods[i].Unmarshal(data); err != nil {
			return nil, fmt.Errorf("decode a pod of the kubelet: %w", err)
		}
	}
	return pods, nil
}
