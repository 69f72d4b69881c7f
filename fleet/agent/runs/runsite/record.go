package runsite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/fleet/api/hubapi/runapi"
	"github.com/atollhq/atoll/internal/versioned"
)

const (
	keyRecord = "run/"
	keyOutput = "run-output/"

	format versioned.Format = 1
)

// record is a run that has started, or that must not start any more.
type record struct {
	Order    runapi.Order    `json:"order"`
	Progress runapi.Progress `json:"progress"`
	Begun    time.Time       `json:"begun,omitzero"`
	// Datastore is the datastore's cluster ID at the start. A restore changes that.
	Datastore uint64 `json:"datastore,omitempty"`

	// Pod is the current attempt. Only the term whose ticket is Creator creates that pod.
	Pod     string    `json:"pod,omitempty"`
	Creator string    `json:"creator,omitempty"`
	UID     types.UID `json:"uid,omitempty"`

	RetryAt time.Time `json:"retryAt,omitzero"` // set between two attempts
	// Stop is set once the pod is to be deleted, and becomes the result.
	Stop  *stop     `json:"stop,omitempty"`
	Ended time.Time `json:"ended,omitzero"`
}

type stop struct {
	State   runapi.State `json:"state"`
	Message string       `json:"message"`
}

type storedOutput struct {
	Containers []runapi.Output `json:"containers"`
}

func (r *Runner) read(ctx context.Context, key string, into any) (revision int64, err error) {
	data, revision, err := r.cfg.KV.Get(ctx, key)
	if err != nil || data == nil {
		return 0, err
	}
	if err := format.Check("the record "+key, data); err != nil {
		return 0, err
	}
	if err := json.Unmarshal(data, into); err != nil {
		return 0, fmt.Errorf("read the record %s: %w", key, err)
	}
	return revision, nil
}

func (r *Runner) load(ctx context.Context, one *run) (err error) {
	var rec record
	if one.revision, err = r.read(ctx, keyRecord+one.id, &rec); err != nil {
		return err
	}
	if one.loaded = true; one.revision > 0 {
		one.record = &rec
		r.publish(one, rec.Progress)
	} else if _, progress := r.state(one); progress.State == "" {
		r.publish(one, runapi.Progress{State: runapi.Absent})
	}
	return nil
}

// save reads the record back, because a write that fails may have arrived all the same.
func (r *Runner) save(ctx context.Context, one *run, rec record) error {
	data, err := format.Marshal(rec)
	if err != nil {
		return err
	}
	one.loaded = false
	ok, err := r.cfg.KV.Put(ctx, keyRecord+one.id, data, one.revision)
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("another leader has changed the run")
	}
	return r.load(ctx, one)
}

func (r *Runner) readOutput(ctx context.Context, id string) ([]runapi.Output, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var stored storedOutput
	_, err := r.read(ctx, keyOutput+id, &stored)
	return stored.Containers, err
}

func (r *Runner) writeOutput(ctx context.Context, id string, output []runapi.Output) error {
	data, err := format.Marshal(storedOutput{output})
	if err == nil {
		_, err = r.cfg.KV.Put(ctx, keyOutput+id, data, -1)
	}
	return err
}
