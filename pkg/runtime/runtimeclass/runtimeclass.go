// Package runtimeclass creates the RuntimeClass for a runtime handler once a node reports that handler.
//
// The class is no packaged manifest, because those take over an existing object, and a site may have such a class
// from a chart. An existing class is never changed or deleted.
package runtimeclass

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typednodev1 "k8s.io/client-go/kubernetes/typed/node/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/run"
)

const retryAfter = 10 * time.Second

// Controller returns the component for one handler, whose name is also the class's. Every server may run one.
func Controller(handler string, nodes cache.SharedInformer, classes typednodev1.RuntimeClassInterface, log *slog.Logger) run.Component {
	return run.Func("runtime-class", func(ctx context.Context, ready func()) error {
		wake := make(chan struct{}, 1)
		check := func(object any) {
			node, ok := object.(*corev1.Node)
			if ok && slices.ContainsFunc(node.Status.RuntimeHandlers, func(h corev1.NodeRuntimeHandler) bool { return h.Name == handler }) {
				loop.Wake(wake)
			}
		}
		watch, err := nodes.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: check, UpdateFunc: func(_, now any) { check(now) }})
		if err != nil {
			return fmt.Errorf("watch nodes: %w", err)
		}
		defer func() { _ = nodes.RemoveEventHandler(watch) }()
		ready()
		var again <-chan time.Time
		for loop.WaitUntil(ctx, wake, again) {
			again = nil
			err := ensure(ctx, classes, handler)
			if err != nil && ctx.Err() == nil {
				log.Warn("RuntimeClass not created", "name", handler, "err", err)
				again = time.After(retryAfter)
			}
		}
		return nil
	})
}

func ensure(ctx context.Context, classes typednodev1.RuntimeClassInterface, handler string) error {
	ctx, cancel := context.WithTimeout(ctx, retryAfter)
	defer cancel()
	_, err := classes.Get(ctx, handler, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		return err
	}
	_, err = classes.Create(ctx, &nodev1.RuntimeClass{ObjectMeta: metav1.ObjectMeta{Name: handler}, Handler: handler}, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) { // another server was first
		return nil
	}
	return err
}
