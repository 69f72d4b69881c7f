package sessions

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/atollhq/atoll/internal/contract/backup/command"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/stream"
)

// backups runs a command of `atoll backup`, and reports each command.Response. A restore goes on without its session.
func (s *Service) backups(ctx context.Context, conn *stream.Conn, r session.Request) (outcome string, err error) {
	if err := awaitStart(conn); err != nil {
		return "", err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() { // a verification must not use the uplink for a user who has left
		select {
		case <-conn.Done():
			cancel()
		case <-ctx.Done():
		}
	})
	out, outcome := reporter{session.NewSender(conn)}, "reported"
	var last []byte
	err = command.Follow(ctx, s.cfg.Backups, r.Backup, func(response command.Response) error {
		data, err := json.Marshal(response)
		if err != nil || bytes.Equal(data, last) {
			return err
		}
		if last = data; r.Backup.ID != "" && len(response.Replacements) > 0 {
			outcome = "the restore is " + string(response.Replacements[0].Phase)
		}
		return out.report(response)
	})
	if err != nil {
		return err.Error(), errors.Join(ctx.Err(), out.fail(err))
	}
	return outcome, out.exit(0)
}
