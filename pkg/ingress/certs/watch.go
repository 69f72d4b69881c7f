package certs

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/pkg/ingress/source"
	"github.com/atollhq/atoll/pkg/security/siteca"
)

// watch follows one Secret, as the kubelet does for those of its pods.
type watch struct {
	informer cache.SharedIndexInformer
	stop     func() // returns when the informer has ended

	// The outcome of the last check, under Store.mu: parsing an RSA key on every translation would be slow.
	checked *corev1.Secret
	invalid error
}

// original returns a Secret as its owner wrote it. The Secret is also returned with ErrInvalidSecret.
func (s *Store) original(name types.NamespacedName) (*corev1.Secret, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watches[name]
	if w == nil || !w.informer.HasSynced() {
		return nil, source.ErrPending
	}
	item, _, _ := w.informer.GetStore().GetByKey(name.String()) // a store in memory returns no error
	secret, ok := item.(*corev1.Secret)
	if !ok {
		return nil, source.ErrNoSecret
	}
	if w.checked != secret {
		w.checked, w.invalid = secret, nil
		if _, err := tls.X509KeyPair(siteca.KeyPair(secret.Data)); err != nil {
			w.invalid = fmt.Errorf("%w (%w)", source.ErrInvalidSecret, err)
		}
	}
	return secret, w.invalid
}

// follow watches exactly the named Secrets.
func (s *Store) follow(ctx context.Context, names map[types.NamespacedName]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, w := range s.watches {
		if !names[name] {
			w.stop()
			delete(s.watches, name)
		}
	}
	for name := range names {
		if s.watches[name] == nil {
			s.watches[name] = s.startWatch(ctx, name)
		}
	}
}

// startWatch starts a watch that outlives ctx, which bounds only one Sync. Store.follow ends it.
func (s *Store) startWatch(ctx context.Context, name types.NamespacedName) *watch {
	informer := coreinformers.NewFilteredSecretInformer(s.cfg.Writer, name.Namespace, 0, nil, func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("metadata.name", name.Name).String()
	})
	_, _ = informer.AddEventHandler(source.OnChange(s.cfg.Changed))                                         // fails only on a stopped informer
	_ = informer.SetWatchErrorHandlerWithContext(func(ctx context.Context, r *cache.Reflector, err error) { // fails only on a started informer
		if ctx.Err() == nil { // ending the watch is no failure
			cache.DefaultWatchErrorHandler(ctx, r, err)
		}
	})
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { informer.RunWithContext(ctx) })
	running.Go(func() {
		select {
		case <-informer.HasSyncedChecker().Done(): // a Secret that does not exist causes no event
			s.cfg.Changed()
		case <-ctx.Done():
		}
	})
	return &watch{informer: informer, stop: func() { cancel(); running.Wait() }}
}

// Resign ends the watches that Sync has started. A node calls it when it no longer leads.
func (s *Store) Resign(ctx context.Context) { s.follow(ctx, nil) }
