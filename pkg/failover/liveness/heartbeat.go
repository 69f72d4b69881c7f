package liveness

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"

	"github.com/atollhq/atoll/pkg/datastore"
	"github.com/atollhq/atoll/pkg/failover"
	"github.com/atollhq/atoll/pkg/failover/heartbeat"
	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/network/lantcp"
)

// Heartbeat connects a heartbeat.Heartbeat with the datastore's members, which it knows by their fingerprints.
type Heartbeat struct {
	*heartbeat.Heartbeat
	client *http.Client // of its own, so that no other request delays a heartbeat
}

// NewHeartbeat returns the component.
func NewHeartbeat(box *formation.Box, store *datastore.Store, fence *failover.Fence) *Heartbeat {
	h := &Heartbeat{client: box.Transfers()}
	h.Heartbeat = heartbeat.New(heartbeat.Config{
		Self: box.Fingerprint(), Send: h.send, Renew: fence.Renew,
		Members: func() (members []heartbeat.Member) {
			for _, m := range store.Members() {
				members = append(members, heartbeat.Member{ID: formation.BoxOf(m.PeerURLs), Voter: !m.IsLearner})
			}
			return members
		},
	})
	return h
}

// Run implements run.Component.
func (h *Heartbeat) Run(ctx context.Context, ready func()) error {
	defer h.client.CloseIdleConnections()
	return h.Heartbeat.Run(ctx, ready)
}

func (h *Heartbeat) send(ctx context.Context, voter string) (answer heartbeat.Answer, err error) {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: retransmitEarly})
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, formation.PathOn(voter, heartbeat.Path), nil)
	if err != nil {
		return answer, err
	}
	response, err := h.client.Do(request)
	if err != nil {
		return answer, err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(response.Body, 64<<10))
	if err != nil {
		return answer, err
	}
	if response.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("send a heartbeat: %s", response.Status)
	}
	err = json.Unmarshal(body, &answer)
	return answer, err
}

// unacknowledgedFor ends a connection whose peer's kernel is silent, because TCP's pauses grow and would outlast a cut.
const unacknowledgedFor = time.Second

// retransmitEarly ignores errors, because the connection works without the options too.
func retransmitEarly(info httptrace.GotConnInfo) {
	secure, ok := info.Conn.(*tls.Conn)
	if !ok {
		return
	}
	if tcp, ok := secure.NetConn().(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = lantcp.Control(unacknowledgedFor)("", "", raw)
		}
	}
}

// Heartbeats answers for the server whose Fitness current returns, which is nil while the server starts.
func Heartbeats(current func() *Fitness) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f := current()
		if f == nil {
			http.Error(w, "the server is starting", http.StatusServiceUnavailable)
			return
		}
		answer, err := f.cfg.Heartbeat.Hear(formation.Caller(r))
		if err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		_ = json.NewEncoder(w).Encode(answer) // the caller notices a short answer
	})
}
