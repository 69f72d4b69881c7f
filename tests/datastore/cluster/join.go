package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/atollhq/atoll/pkg/datastore"
)

// Join places one more member, adds it to the group as a learner, starts it, and makes it a voter once the group agrees. It
// returns when that member serves, and how long that took from its start.
func (c *Cluster) Join(ctx context.Context, client *clientv3.Client) (*Member, time.Duration, error) {
	m, err := c.Place()
	if err != nil {
		return nil, 0, err
	}
	return c.join(ctx, client, m, 0)
}

// join is Join for a member that is placed. insteadOf loses its vote with the promotion; 0 for nobody.
func (c *Cluster) join(ctx context.Context, client *clientv3.Client, m *Member, insteadOf uint64) (*Member, time.Duration, error) {
	var added *clientv3.MemberAddResponse
	// Refused for a while after a start: the members must have been connected for some seconds.
	err := until(ctx, "add "+m.Name, func() (err error) {
		added, err = client.MemberAddAsLearner(ctx, []string{"http://" + m.PeerAddress()})
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	// The list that it starts with must be the group's own: members may have been dropped.
	m.spec.initial = nil
	for _, one := range added.Members {
		name := one.Name
		if one.ID == added.Member.ID {
			name = m.Name
		}
		m.spec.initial = append(m.spec.initial, name+"="+strings.TrimPrefix(one.PeerURLs[0], "http://"))
	}
	slices.Sort(m.spec.initial)
	began := time.Now()
	if err := m.Start(); err != nil {
		return nil, 0, err
	}
	promoting := ctx
	if insteadOf != 0 {
		promoting = datastore.InsteadOf(ctx, insteadOf)
	}
	err = until(ctx, "promote "+m.Name, func() error {
		_, err := client.MemberPromote(promoting, added.Member.ID)
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	err = c.WaitReady(ctx, m)
	return m, time.Since(began), err
}

// ID asks a member for its id until it answers.
func (m *Member) ID(ctx context.Context) (id uint64, err error) {
	err = until(ctx, "ask "+m.Name+" for its id", func() error {
		status, err := m.Status(ctx)
		if err == nil {
			id = status.Header.MemberId
		}
		return err
	})
	return id, err
}

// until tries until it works.
func until(ctx context.Context, what string, try func() error) error {
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w; last: %w", what, ctx.Err(), err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// Replace takes a member out for good and lets a blank one join in its place, as after the loss of a box. It has
// the client address of the old one. It returns what Join does.
func (c *Cluster) Replace(ctx context.Context, old *Member) (*Member, time.Duration, error) {
	return c.replace(ctx, old, false)
}

// Exchange is Replace as a site does it: the old member is there until the blank one takes its vote, both in one change. Only atoll knows that; with others
// it is Replace.
func (c *Cluster) Exchange(ctx context.Context, old *Member) (*Member, time.Duration, error) {
	return c.replace(ctx, old, c.opts.Subject.Kind == Atoll || c.opts.Subject.Kind == Released)
}

func (c *Cluster) replace(ctx context.Context, old *Member, atOnce bool) (*Member, time.Duration, error) {
	id, err := old.ID(ctx)
	if err != nil {
		return nil, 0, err
	}
	if err := c.Drop(old); err != nil {
		return nil, 0, err
	}
	var urls []string
	for _, m := range c.Members {
		if m.Running() {
			urls = append(urls, m.URL())
		}
	}
	client, err := old.clientOf(urls)
	if err != nil {
		return nil, 0, err
	}
	defer client.Close()
	remove := func() error {
		// Refused while there is no leader, and for a while after a start.
		return until(ctx, "remove "+old.Name, func() error {
			try, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			_, err := client.MemberRemove(try, id)
			return err
		})
	}
	insteadOf := id
	if !atOnce {
		insteadOf = 0
		if err := remove(); err != nil {
			return nil, 0, err
		}
	}
	m, err := c.Place()
	if err != nil {
		return nil, 0, err
	}
	m.spec.client = old.spec.client
	m, took, err := c.join(ctx, client, m, insteadOf)
	if err == nil && atOnce {
		err = remove()
	}
	return m, took, err
}
