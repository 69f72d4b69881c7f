package ha

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"
)

const (
	stalledAfter = 5 * time.Second // a write that takes longer makes the replica unready
	probeTimeout = 2 * time.Second
)

// Ready answers a readiness check: it returns why a push through this replica would fail or wait. A follower puts the
// question to the leader, over the path that a push would take.
func (f *Forwarder) Ready(r *http.Request) error {
	e := f.Elector
	if e == nil {
		return nil
	}
	if err := e.canWrite(); err != nil || e.Leads() {
		return err
	}
	if r.Header.Get(headerForwarded) != "" {
		return errors.New("this replica is not the leader")
	}
	leader := e.observedTerm()
	if leader == nil {
		return errNoLeader
	}
	if err := f.probe(r.Context(), leader.URL); err != nil {
		return fmt.Errorf("the leader %s is not ready: %w", leader.ID, err)
	}
	return nil
}

func (e *Elector) canWrite() error {
	if err := e.cfg.Lease.Check(); err != nil {
		return err
	}
	switch beat := e.heartbeat.Load(); {
	case beat == nil:
		return errors.New("starting")
	case beat.err != nil:
		return errors.New("this replica's last write to the database failed; its log says why")
	case !beat.began.IsZero() && time.Since(beat.began) > stalledAfter:
		return fmt.Errorf("a write has been waiting for the database for %s", time.Since(beat.began).Round(time.Second))
	}
	return nil
}

// probe asks the leader's /readyz. Its errors name no address, because /readyz needs no credentials.
func (f *Forwarder) probe(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	transport, err := f.peerTransport()
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(address, "/")+"/readyz", nil)
	if err != nil {
		return errors.New("its --peer-url is malformed")
	}
	request.Header.Set(headerForwarded, f.Elector.cfg.ID)
	setIdentity(request.Header, &user.DefaultInfo{Name: user.Anonymous, Groups: []string{user.AllUnauthenticated}})
	answer, err := transport.RoundTrip(request)
	if err != nil {
		f.Elector.cfg.Log.Debug("the leader does not answer", "url", address, "err", err)
		return errors.New("it does not answer at its --peer-url")
	}
	defer func() { _ = answer.Body.Close() }()
	_, _ = io.CopyN(io.Discard, answer.Body, 4<<10) // so that the connection is used again
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("it answers %s", answer.Status)
	}
	return nil
}
