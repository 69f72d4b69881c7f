package hostupdate

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/hosts"
)

const (
	recordName, recordKey = "atoll-host-update", "record"
	// cordonAnnotation tells an update's cordon from that of a person, which stays.
	cordonAnnotation = "atoll.dev/host-update"
)

type phase string

// The phases of one node, in order. Without a pending reboot, verify follows command.
const (
	choose  phase = ""
	command phase = "command"
	spare   phase = "spare"
	drain   phase = "drain"
	reboot  phase = "reboot"
	verify  phase = "verify"
)

// record is the site's last update.
type record struct {
	Order    hosts.Order `json:"order"`
	Updated  []string    `json:"updated,omitempty"`
	Rebooted int         `json:"rebooted,omitempty"`

	Node  string `json:"node,omitempty"`
	Phase phase  `json:"phase,omitempty"`
	Boot  string `json:"boot,omitempty"` // in which the command asked for a reboot
	// Baseline is the drain's own state.
	Baseline string `json:"baseline,omitempty"`
	// Downtime is set if the node reboots without a drain, although the site cannot spare the node.
	Downtime bool `json:"downtime,omitempty"`

	Result string `json:"result,omitempty"` // hosts.Updated or hosts.Failed
	Text   string `json:"text,omitempty"`
}

func (r *record) fail(format string, args ...any) {
	r.Result, r.Text = hosts.Failed, fmt.Sprintf(format, args...)
}

// disturbs returns the node for which the update needs the site's turn, or "". Others may go before each drain.
func (r *record) disturbs() string {
	if r.Result != "" || r.Phase == spare {
		return ""
	}
	return r.Node
}

func (r *record) cordons(node string) bool {
	return r.Node == node && r.Result == "" && !r.Downtime && (r.Phase == drain || r.Phase == reboot)
}

func (c *Coordinator) load(ctx context.Context) (r record, stored *corev1.ConfigMap, err error) {
	stored, err = c.API.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, recordName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return r, nil, nil
	}
	if err == nil {
		err = decode([]byte(stored.Data[recordKey]), &r)
	}
	if err != nil {
		return r, nil, fmt.Errorf("read ConfigMap kube-system/%s: %w", recordName, err)
	}
	return r, stored, nil
}

// save fails if another leader has written since stored was read.
func (c *Coordinator) save(ctx context.Context, r record, stored *corev1.ConfigMap) error {
	data, err := format.Marshal(r)
	maps, content := c.API.CoreV1().ConfigMaps(metav1.NamespaceSystem), map[string]string{recordKey: string(data)}
	switch {
	case err != nil || r.Order.ID == "":
	case stored == nil:
		_, err = maps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: recordName}, Data: content}, metav1.CreateOptions{})
	case stored.Data[recordKey] != content[recordKey]:
		stored.Data = content
		_, err = maps.Update(ctx, stored, metav1.UpdateOptions{})
	}
	return err
}

// reconcileCordons makes the nodes agree with the record.
func (c *Coordinator) reconcileCordons(ctx context.Context, r record, nodes []corev1.Node) error {
	for _, n := range nodes {
		switch want := r.cordons(n.Name); {
		case want && !n.Spec.Unschedulable:
			n.Spec.Unschedulable = true
			metav1.SetMetaDataAnnotation(&n.ObjectMeta, cordonAnnotation, r.Order.Name)
		case !want && metav1.HasAnnotation(n.ObjectMeta, cordonAnnotation):
			n.Spec.Unschedulable = false
			delete(n.Annotations, cordonAnnotation)
		default:
			continue
		}
		if _, err := c.API.CoreV1().Nodes().Update(ctx, &n, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("change the cordon of node %s: %w", n.Name, err)
		}
	}
	return nil
}
