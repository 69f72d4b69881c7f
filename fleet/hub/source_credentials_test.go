package hub_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/render/fetch/remotetest"
	"github.com/atollhq/atoll/internal/checktest"
)

// The status of a Source reaches viewers and chat channels.
func TestAFailedPullShowsNoTokenOfItsURL(t *testing.T) {
	sources := shared.objects.Resource(api.GroupVersion.WithResource("sources"))
	host := remotetest.New(t, "").Host // the hub does not trust its certificate
	for i, url := range []string{"https://hunter2@" + host + "/fleet.git", "https://" + host + "/fleet.git?private_token=hunter2"} {
		name := fmt.Sprint("with-token-", i)
		checktest.Must(sources.Create(t.Context(), &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": api.GroupVersion.String(), "kind": "Source", "metadata": map[string]any{"name": name},
			"spec": map[string]any{"type": "Git", "url": url},
		}}, metav1.CreateOptions{}))
		t.Cleanup(func() { checktest.NoError(t, sources.Delete(context.Background(), name, metav1.DeleteOptions{})) })
		var status string
		eventually(t, name, func() string {
			status = fmt.Sprint(checktest.Must(sources.Get(t.Context(), name, metav1.GetOptions{})).Object["status"])
			if !strings.Contains(status, "Failed") {
				return status
			}
			return ""
		})
		if strings.Contains(status, "hunter2") || !strings.Contains(status, host) {
			t.Error(status)
		}
	}
}
