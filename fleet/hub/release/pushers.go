package release

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/atollhq/atoll/fleet/hub/sites"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/versioned"
)

// Git does not record who pushed a commit, and the push is not always what makes the release: Run may see the new head
// first, or retry after a failure, a restart or a change of leader. So the user is stored before the branch moves.

// kindPushers has one row per source.
const kindPushers sites.Kind = "pushers"

const pushersFormat versioned.Format = 1

// pushers names the users who pushed a branch's head and the commit that is about to replace the head.
type pushers struct {
	ByCommit map[string]string `json:"byCommit"`
}

// decodePushers takes an unreadable row for an empty one, because a missing name must not block a release.
func decodePushers(body []byte) pushers {
	var row pushers
	if pushersFormat.Check("the pushers of a source", body) != nil || json.Unmarshal(body, &row) != nil {
		return pushers{}
	}
	return row
}

// with adds a push. The head keeps its entry, because the push may still fail while the head awaits its release.
func (p pushers) with(head, commit, user string) pushers {
	next := pushers{ByCommit: map[string]string{commit: user}}
	if earlier, known := p.ByCommit[head]; known {
		next.ByCommit[head] = earlier
	}
	return next
}

// RecordPush stores the user whose push is about to move a source's branch from head to commit.
func (p *Publisher) RecordPush(ctx context.Context, source, head, commit, user string) error {
	err := p.cfg.Sites.ChangeObject(ctx, kindPushers, source, func(old []byte) ([]byte, error) {
		return pushersFormat.Marshal(decodePushers(old).with(head, commit, user))
	})
	if err != nil {
		return fmt.Errorf("record the user who pushes %s: %w", prose.ShortCommit(commit), err)
	}
	return nil
}

// pusher returns the user who pushed a commit, or "" for an archive and for a commit that an older hub accepted.
func (p *Publisher) pusher(ctx context.Context, source, commit string) (string, error) {
	body, err := p.cfg.Sites.Object(ctx, kindPushers, source)
	if errors.Is(err, sites.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("look up the user who pushed %s: %w", prose.ShortCommit(commit), err)
	}
	return decodePushers(body).ByCommit[commit], nil
}
