package hostupdate

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/hosts"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
)

// Publisher keeps the Node's annotations about a reboot current, also on a host that something else updates.
func (h *Host) Publisher(api kubernetes.Interface, node string) run.Component {
	return run.Func("reboot-pending", func(ctx context.Context, ready func()) error {
		ready()
		published := ""
		for range loop.NowAndEvery(ctx, steadyFor) {
			reboot, pods := "null", "null"
			if count := h.olderRuncPods(); count > 0 {
				reboot, pods = `"true"`, fmt.Sprintf(`"%d"`, count)
			} else if exists(h.RebootFile) {
				reboot = `"true"`
			}
			value := fmt.Sprintf(`{%q:%s,%q:%s}`, hosts.RebootAnnotation, reboot, hosts.OlderRuncAnnotation, pods)
			if value == published {
				continue
			}
			patch := fmt.Appendf(nil, `{"metadata":{"annotations":%s}}`, value)
			attempt, cancel := context.WithTimeout(ctx, steadyFor)
			if _, err := api.CoreV1().Nodes().Patch(attempt, node, types.MergePatchType, patch, metav1.PatchOptions{}); err == nil {
				published = value
			}
			cancel()
		}
		return nil
	})
}
