// Package diskpeers connects an encrypted disk to the site's Node objects: it publishes this node's mode and ID, and
// tells the disk which nodes belong to the site.
package diskpeers

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	informers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/atollhq/atoll/internal/contract/diskkey"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
	"github.com/atollhq/atoll/pkg/node/registration"
	"github.com/atollhq/atoll/pkg/security/unlock"
)

const interval = 2 * time.Second

// Follow returns the component for the node with this name.
func Follow(disk *unlock.Disk, name string, nodes informers.NodeInformer, client kubernetes.Interface) run.Component {
	synced := nodes.Informer().HasSynced // must be requested before the factory starts
	return run.Func("disk-keys", func(ctx context.Context, ready func()) error {
		ready()
		for retry.Sleep(ctx, interval) {
			if !synced() {
				continue
			}
			self, err := nodes.Lister().Get(name)
			if err != nil { // a removed node must not conclude that it is alone, and return its share to the TPM
				continue
			}
			all, err := nodes.Lister().List(labels.Everything())
			if err != nil {
				return err
			}
			disk.Reconcile(ctx, members(all))
			publish(ctx, client, self, Annotations(disk), disk.Log)
		}
		return nil
	})
}

func members(nodes []*corev1.Node) (list []unlock.Member) {
	for _, node := range nodes {
		m := unlock.Member{Name: node.Name, ID: diskkey.ID(node.Annotations[diskkey.IDAnnotation])}
		for _, a := range node.Status.Addresses {
			if a.Type == corev1.NodeInternalIP && !m.Address.IsValid() {
				m.Address, _ = netip.ParseAddr(a.Address) // without an address, only broadcasts reach the node
			}
		}
		if m.ID != "" && node.DeletionTimestamp == nil {
			list = append(list, m)
		}
	}
	return list
}

// Annotations returns what a Node says about its encrypted disk.
func Annotations(disk *unlock.Disk) map[string]string {
	mode, id := disk.State()
	return map[string]string{diskkey.ModeAnnotation: mode, diskkey.IDAnnotation: string(id)}
}

func publish(ctx context.Context, client kubernetes.Interface, self *corev1.Node, want map[string]string, log *slog.Logger) {
	for name, value := range want {
		if self.Annotations[name] == value {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := registration.Patch(ctx, client, self.Name, registration.Metadata{Annotations: want})
		cancel()
		if err != nil {
			log.Debug("cannot publish the disk's mode yet", "err", err)
		}
		return
	}
}

// Disown adds to annotations what clears the marks of an encrypted predecessor. An unencrypted replacement of the same
// name inherits the Node object, and the old machine would otherwise still get shares.
func Disown(ctx context.Context, client kubernetes.Interface, name string, annotations map[string]string) {
	node, err := client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil || node.Annotations[diskkey.ModeAnnotation] != "" {
		annotations[diskkey.ModeAnnotation], annotations[diskkey.IDAnnotation] = "", ""
	}
}
