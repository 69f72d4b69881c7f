package agent

import (
	"context"
	"time"
)

// replaceMissingBackups makes a backup when the hub says that it lacks the last one, and so does not wait for the
// schedule. The hub repeats its request until it has the backup.
func (s *storage) replaceMissingBackups(ctx context.Context) {
	for s.cfg.Backups != nil {
		select {
		case <-s.missing:
		case <-ctx.Done():
			return
		}
		s.cfg.Log.Warn("the hub lacks this site's last backup, so a new one is made")
		if err := s.cfg.Backups.BackUpNow(ctx); err != nil && ctx.Err() == nil {
			s.cfg.Log.Warn("the missing backup is not replaced yet", "err", err)
		}
		s.poll(ctx)
		s.mu.Lock()
		s.sentAt = time.Time{} // the time of this backup must not wait
		s.mu.Unlock()
		s.changed()
		// Requests that crossed the backup are dropped, and a hub that keeps asking cannot keep the uplink busy.
		if !sleep(ctx, s.cfg.Pace.Usage) {
			return
		}
		select {
		case <-s.missing:
		default:
		}
	}
}
