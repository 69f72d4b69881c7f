package sessions

import (
	"context"
	"errors"

	"github.com/atollhq/atoll/fleet/hub/sites"
)

const (
	// vacuumNote exists while plain text may remain in the database's free space, so that a crash skips no vacuum.
	vacuumNote   = "recordings-vacuum"
	migrateBatch = 20 // a chunk takes up to 400 KiB
)

// encryptOld encrypts what earlier releases recorded. Replicas may call it at the same time.
func (s *Service) encryptOld(ctx context.Context) error {
	store, c := s.cfg.Store, codec{s.cfg.Keys}
	failed := errors.Join(
		s.rewrite(ctx, kindRecording, `"command":`, func(name string, old []byte) ([]byte, error) {
			var info storedInfo
			if err := decode(infoFormat, name, old, &info); err != nil || info.SealedCommand != nil {
				return old, err
			}
			return c.encodeInfo(info.Recording)
		}),
		s.rewrite(ctx, kindEvents, `"events":`, func(name string, old []byte) ([]byte, error) {
			events, err := c.decodeChunk(name, old)
			if err != nil {
				return nil, err
			}
			return c.encodeChunk(name, events)
		}),
	)
	_, err := store.Object(ctx, sites.KindNote, vacuumNote)
	if err == nil {
		err = store.Vacuum(ctx)
	}
	if err == nil {
		s.cfg.Log.Info("recordings of an earlier release were encrypted")
		err = store.DeleteObject(ctx, sites.KindNote, vacuumNote)
	}
	if errors.Is(err, sites.ErrNotFound) {
		return failed
	}
	return errors.Join(failed, err)
}

// rewrite converts the rows that contain text. A damaged row is reported, and does not stop the others.
func (s *Service) rewrite(ctx context.Context, kind sites.Kind, text string, convert func(name string, old []byte) ([]byte, error)) (damaged error) {
	noted := false
	for before := afterAll; ; {
		entries, err := s.cfg.Store.ObjectsBefore(ctx, kind, before, text, migrateBatch)
		if err != nil || len(entries) == 0 {
			return errors.Join(damaged, err)
		}
		for _, e := range entries {
			before = e.Name
			if _, err := convert(e.Name, e.Body); err != nil {
				damaged = err
				continue
			}
			if !noted {
				noted, err = true, s.cfg.Store.AppendObjects(ctx, sites.KindNote, []sites.LogEntry{{Name: vacuumNote, Body: []byte("{}")}})
			}
			if err == nil { // from the current row, which an older replica may have changed
				err = s.cfg.Store.ChangeObject(ctx, kind, e.Name, func(old []byte) ([]byte, error) { return convert(e.Name, old) })
			}
			if err != nil {
				return err
			}
		}
	}
}
