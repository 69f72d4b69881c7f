package failover

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/loop"
)

// promiser keeps the Node's promise in step with the Fence. The Fence obeys a stricter promise before it is published,
// and a laxer one only afterwards.
type promiser struct {
	*Fence
	published time.Duration // 0: none, or unknown after a write that failed
}

func (p *promiser) reconcile(ctx context.Context) error {
	switch {
	case p.cfg.Alone != nil && p.cfg.Released != "" && p.cfg.Alone():
		return p.release(ctx)
	case p.Steady():
		return p.promise(ctx, quick.promise)
	}
	return p.promise(ctx, patient.promise)
}

// relax publishes the long promise before a stop, since the next process starts with that one.
func (p *promiser) relax(ctx context.Context) {
	if s := p.snapshot(); s.released || s.obeyed == patient.promise || !s.cutAt.IsZero() {
		return
	}
	if err := p.promise(ctx, patient.promise); err != nil {
		p.log.Warn("the node stops with its short failover time in force", "err", err)
	}
}

func (p *promiser) promise(ctx context.Context, after time.Duration) error {
	if p.published == after {
		return nil
	}
	if p.snapshot().released {
		if err := os.Remove(p.cfg.Released); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := atomicfile.SyncDir(filepath.Dir(p.cfg.Released)); err != nil {
			return err
		}
	}
	p.obey(min(after, p.snapshot().obeyed), false)
	if err := p.publish(ctx, new(after.String())); err != nil {
		return err
	}
	p.published = after
	p.obey(after, false)
	return nil
}

// release takes the promise back. Any later majority then knows that nothing of this node may be moved.
func (p *promiser) release(ctx context.Context) error {
	if p.snapshot().released {
		return nil
	}
	if err := p.publish(ctx, nil); err != nil {
		return err
	}
	if err := atomicfile.Write(p.cfg.Released, []byte("what runs here stays here\n"), 0o600); err != nil {
		return err
	}
	p.obey(patient.promise, true)
	return nil
}

func (p *promiser) obey(after time.Duration, released bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enforce() // what has run out under the former promise stays in doubt
	p.obeyed, p.released = after, released
	loop.Wake(p.tightened)
}

func (p *promiser) publish(ctx context.Context, promise *string) error {
	p.published = 0
	_, err := p.annotate(ctx, PromiseAnnotation, promise)
	return err
}

// annotate sets an annotation of the Node, or with nil removes it. It returns the Node as of that write.
func (f *Fence) annotate(ctx context.Context, key string, value *string) (*corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	var patch struct {
		Metadata struct {
			Annotations map[string]*string `json:"annotations"`
		} `json:"metadata"`
	}
	patch.Metadata.Annotations = map[string]*string{key: value}
	data, err := json.Marshal(patch)
	if err != nil {
		return nil, err
	}
	return f.cfg.Client.CoreV1().Nodes().Patch(ctx, f.cfg.Node, types.MergePatchType, data, metav1.PatchOptions{})
}

func (f *Fence) snapshot() fenceState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fenceState
}
