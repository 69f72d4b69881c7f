package hostupdate

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/pkg/run"
)

// Publisher keeps hosts.RebootAnnotation current, also on a host that something else updates.
func (h *Host) Publisher(api kubernetes.Interface, node string) run.Component {
	return run.Func("reboot-pending", func(ctx context.Context, ready func()) error {
		ready()
		published := ""
		for range loop.NowAndEvery(ctx, steadyFor) {
			value := "null"
			if h.RebootPending() {
				value = `"true"`
			}
			if value == published {
				continue
			}
			patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, hosts.RebootAnnotation, value)
			attempt, cancel := context.WithTimeout(ctx, steadyFor)
			if _, err := api.CoreV1().Nodes().Patch(attempt, node, types.MergePatchType, patch, metav1.PatchOptions{}); err == nil {
				published = value
			}
			cancel()
		}
		return nil
	})
}
