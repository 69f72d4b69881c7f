package nodetelemetry

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/atollhq/atoll/pkg/telemetry/collect"
)

const usageTimeout = 10 * time.Second

// Usage returns a collect.Config.Usage that asks the container runtime, as the kubelet does.
func Usage(runtimeSocket string) func(context.Context) ([]collect.Usage, error) {
	return func(ctx context.Context) (all []collect.Usage, _ error) {
		ctx, cancel := context.WithTimeout(ctx, usageTimeout)
		defer cancel()
		conn, err := grpc.NewClient("unix://"+runtimeSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return nil, fmt.Errorf("connect to containerd: %w", err)
		}
		defer func() { _ = conn.Close() }()
		answer, err := cri.NewRuntimeServiceClient(conn).ListContainerStats(ctx, &cri.ListContainerStatsRequest{})
		if err != nil {
			return nil, fmt.Errorf("ask containerd: %w", err)
		}
		for _, s := range answer.GetStats() {
			all = append(all, collect.Usage{
				Container: s.GetAttributes().GetId(), PodUID: s.GetAttributes().GetLabels()["io.kubernetes.pod.uid"],
				CPU: time.Duration(s.GetCpu().GetUsageCoreNanoSeconds().GetValue()), MemoryBytes: s.GetMemory().GetWorkingSetBytes().GetValue(),
			})
		}
		return all, nil
	}
}
