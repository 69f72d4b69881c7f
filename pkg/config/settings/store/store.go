// Package store keeps the site's published settings on one node.
//
// The copy on disk is the published Document as it is, readable by root alone. A node starts with that copy, so it
// needs neither quorum nor a server. A Secret that is missing or unreadable changes nothing.
package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/internal/run"
)

const (
	// fetchTimeout is all that a node with a copy on disk waits for newer settings.
	fetchTimeout = 3 * time.Second
	// blankTimeout bounds the wait of a node without a copy. Its kubelet gets no pods without the same API, so going on
	// afterwards serves static pods only.
	blankTimeout = time.Minute
	retryEvery   = 30 * time.Second
)

// Store holds the settings in force.
type Store struct {
	file string
	log  *slog.Logger

	mu      sync.Mutex
	data    []byte // nil until settings were loaded or received
	current settings.Document
	err     error
	changed []func()
}

// New returns a Store that keeps its copy in file. It reads nothing until Load.
func New(file string, log *slog.Logger) *Store {
	return &Store{file: file, log: log.With("component", "site-settings")}
}

// Load reads the copy on disk. A damaged copy is reported by Problems until the API has supplied the settings.
func (s *Store) Load() {
	data, d, err := s.read()
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.err = remedy.Wrap(fmt.Errorf("read the site's settings from %s: %w", s.file, err),
			"the file is replaced as soon as this node reaches a server")
		return
	}
	s.data, s.current = data, d
}

// Stored returns the copy on disk, which is older than Current after a failed write.
func (s *Store) Stored() (settings.Document, error) {
	_, d, err := s.read()
	return d, err
}

func (s *Store) read() (data []byte, d settings.Document, err error) {
	data, err = os.ReadFile(s.file)
	if err == nil {
		d, err = settings.Decode(data)
	}
	return data, d, err
}

// Current returns the settings in force. Callers must not modify them.
func (s *Store) Current() settings.Document {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// OnChange adds a function that is called when other settings are in force. It must neither block nor call the Store.
func (s *Store) OnChange(changed func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = append(s.changed, changed)
}

// Problems returns why the newest settings are not in force.
func (s *Store) Problems() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []error
	for _, r := range s.current.Refused {
		all = append(all, remedy.Wrap(errors.New(r.Text), "%s", r.Remedy))
	}
	if s.err != nil {
		all = append(all, s.err)
	}
	return all
}

// Follower returns the component that follows the published Secret and calls apply after each change, and again while
// apply fails. It is ready after the first fetch has been applied, so that a blank node pulls no image before.
func (s *Store) Follower(client kubernetes.Interface, apply func(context.Context) error) run.Component {
	return run.Func("site-settings", func(ctx context.Context, ready func()) error {
		var watching sync.WaitGroup
		defer watching.Wait()
		updates := make(chan []byte)
		data := s.fetch(ctx, client)
		watching.Go(func() { s.watch(ctx, client, updates) })
		for {
			var retry <-chan time.Time
			if err := errors.Join(s.accept(data), apply(ctx)); err != nil {
				retry = time.After(retryEvery)
			}
			ready()
			select {
			case <-ctx.Done():
				return nil
			case data = <-updates:
			case <-retry:
			}
		}
	})
}

// fetch returns the published Document, or nil when there is none or the API does not answer in time.
func (s *Store) fetch(ctx context.Context, client kubernetes.Interface) []byte {
	s.mu.Lock()
	blank := s.data == nil
	s.mu.Unlock()
	for deadline := time.Now().Add(blankTimeout); ; {
		attempt, cancel := context.WithTimeout(ctx, fetchTimeout)
		secret, err := client.CoreV1().Secrets(settings.Namespace).Get(attempt, settings.SecretName, metav1.GetOptions{})
		cancel()
		if err == nil {
			return secret.Data[settings.SecretKey]
		}
		// Forbidden: the site is new or its servers are older, so the role and the settings do not exist yet.
		if !blank || apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
			return nil
		}
		if time.Now().After(deadline) {
			s.log.Warn("starting without the site's settings", "err", err)
			return nil
		}
		if !retry.Sleep(ctx, 500*time.Millisecond) {
			return nil
		}
	}
}

func (s *Store) watch(ctx context.Context, client kubernetes.Interface, updates chan<- []byte) {
	informer := coreinformers.NewFilteredSecretInformer(client, settings.Namespace, 0, nil, func(o *metav1.ListOptions) {
		o.FieldSelector = "metadata.name=" + settings.SecretName // the role grants nothing wider
	})
	send := func(o any) {
		if secret, ok := o.(*corev1.Secret); ok {
			select {
			case updates <- secret.Data[settings.SecretKey]:
			case <-ctx.Done():
			}
		}
	}
	// Neither call fails on an informer that has not run yet.
	_ = informer.SetWatchErrorHandler(func(_ *cache.Reflector, err error) { s.log.Debug("watch site settings", "err", err) })
	_, _ = informer.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: send, UpdateFunc: func(_, o any) { send(o) }})
	informer.RunWithContext(ctx)
}

// accept puts a published Document in force and saves it. nil changes nothing.
func (s *Store) accept(data []byte) error {
	if data == nil {
		return nil
	}
	d, err := settings.Decode(data)
	valid := err == nil
	if !valid {
		err = remedy.Wrap(fmt.Errorf("this node keeps its settings: read Secret %s: %w", settings.SecretName, err),
			"bring this node to the servers' version of atoll")
	} else if err = s.save(data); err != nil {
		err = remedy.Wrap(fmt.Errorf("the site's settings would not survive a reboot: %w", err),
			"check that the file system is writable and not full")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = err
	if valid && !bytes.Equal(s.data, data) {
		s.data, s.current = data, d
		s.log.Info("site settings changed", "refusals", len(d.Refused))
		for _, changed := range s.changed {
			changed()
		}
	}
	return err
}

func (s *Store) save(data []byte) error {
	if err := os.MkdirAll(filepath.Dir(s.file), 0o711); err != nil {
		return err
	}
	_, err := atomicfile.WriteIfChanged(s.file, data, 0o600)
	return err
}
