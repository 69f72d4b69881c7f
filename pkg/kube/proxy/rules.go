package proxy

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubernetes/pkg/proxy/healthcheck"

	"github.com/atollhq/atoll/internal/retry"
)

const rulesPoll = 50 * time.Millisecond

// AwaitRules returns when the kube-proxy with the health endpoint healthz (host:port) has written its rules after the
// given time, when that endpoint does not answer, or when ctx ends.
func AwaitRules(ctx context.Context, healthz string, after time.Time) {
	for {
		if written, err := lastWritten(ctx, healthz); err != nil || written.After(after) {
			return
		}
		if !retry.Sleep(ctx, rulesPoll) {
			return
		}
	}
}

func lastWritten(ctx context.Context, healthz string) (time.Time, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+healthz+"/livez", nil)
	if err != nil {
		return time.Time{}, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return time.Time{}, err
	}
	defer func() { _ = response.Body.Close() }()
	var health healthcheck.ProxyHealth
	err = json.NewDecoder(response.Body).Decode(&health)
	return health.Status[corev1.IPv4Protocol].LastUpdated, err // the top-level LastUpdated is always the present
}
