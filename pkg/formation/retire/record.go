package retire

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/contract/retired"
	"github.com/atollhq/atoll/internal/retry"
)

// findRecord returns the latest retirement of a name, or nil. An empty uid matches any.
func (c *Coordinator) findRecord(ctx context.Context, name, uid string) (*retired.Node, error) {
	stored, err := c.API.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, retired.ConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the retired nodes: %w", err)
	}
	nodes, err := retired.Parse(stored.Data[retired.Key])
	for _, n := range slices.Backward(nodes) {
		if n.Name == name && (uid == "" || n.UID == uid) {
			return &n, nil
		}
	}
	return nil, err
}

// record retries until ctx ends, because the node has left and cannot be asked again.
func (c *Coordinator) record(ctx context.Context, n retired.Node) error {
	for {
		if err := c.appendRecord(ctx, n); err == nil {
			return nil
		} else if !retry.Sleep(ctx, time.Second) {
			return fmt.Errorf("record the retirement of %s: %w", n.Name, err)
		}
	}
}

func (c *Coordinator) appendRecord(ctx context.Context, n retired.Node) error {
	configMaps := c.API.CoreV1().ConfigMaps(metav1.NamespaceSystem)
	stored, err := configMaps.Get(ctx, retired.ConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		stored, err = configMaps.Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: retired.ConfigMap}}, metav1.CreateOptions{})
	}
	if err != nil {
		return err
	}
	text, err := retired.Append(stored.Data[retired.Key], n)
	if err != nil {
		return err
	}
	stored.Data = map[string]string{retired.Key: text}
	_, err = configMaps.Update(ctx, stored, metav1.UpdateOptions{})
	return err
}
