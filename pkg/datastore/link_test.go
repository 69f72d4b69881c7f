package datastore_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/atollhq/atoll/pkg/datastore"
)

// delayedConn delivers each write late and in order, without making the writer wait.
type delayedConn struct {
	net.Conn
	delay    func() time.Duration
	previous chan struct{}
}

func (c *delayedConn) Write(data []byte) (int, error) {
	due, previous, done := time.Now().Add(c.delay()), c.previous, make(chan struct{})
	data, c.previous = bytes.Clone(data), done
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		time.Sleep(time.Until(due))
		_, _ = c.Conn.Write(data) // the reader notices a broken connection
	}()
	return len(data), nil
}

// starvedConn is a delayedConn whose socket can be examined. The kernel sees no delay, as in a process without CPU.
type starvedConn struct{ *delayedConn }

func (c starvedConn) NetConn() net.Conn { return c.Conn }

type linkDelay func(from, to string) time.Duration

// delayedCluster returns three members, and a function that sets the delay of what one sends to another.
func delayedCluster(t *testing.T, starved bool) (nodes []*node, set func(linkDelay)) {
	var delay atomic.Value
	delay.Store(linkDelay(func(_, _ string) time.Duration { return 0 }))
	nodes = unstarted(t, 3)
	for _, n := range nodes {
		n.adjust = func(c *datastore.Config) {
			c.Heartbeat, c.Election = 100*time.Millisecond, time.Second
			dial := c.Peers.Dial
			c.Peers.Dial = func(ctx context.Context, m *etcdserverpb.Member) (net.Conn, error) {
				conn, err := dial(ctx, m)
				if err != nil {
					return nil, err
				}
				delayed := &delayedConn{Conn: conn, delay: func() time.Duration { return delay.Load().(linkDelay)(c.PeerURL, m.PeerURLs[0]) }}
				if starved {
					return starvedConn{delayed}, nil
				}
				return delayed, nil
			}
		}
		n.start()
	}
	for _, n := range nodes {
		n.awaitReady()
	}
	return nodes, func(d linkDelay) { delay.Store(d) }
}

func TestLeaderBehindASlowLinkHandsOver(t *testing.T) {
	t.Parallel()
	nodes, setDelay := delayedCluster(t, false)
	slow := leaderOf(t, nodes)
	setDelay(func(from, to string) time.Duration {
		if url := "http://" + slow.peer; from == url || to == url {
			return 300 * time.Millisecond
		}
		return 0
	})
	for began := time.Now(); leaderOf(t, nodes) == slow; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the member behind the slow link still leads")
		}
	}
	slow.put("/a", "1")
}

func TestLeaderStaysUnlessAnotherLinkIsBetter(t *testing.T) {
	t.Parallel()
	const starved = "the leader lacks CPU"
	for name, delay := range map[string]func(leader string) linkDelay{
		starved: func(leader string) linkDelay {
			return func(from, _ string) time.Duration {
				if from == leader {
					return 200 * time.Millisecond
				}
				return 0
			}
		},
		"all links are slow": func(string) linkDelay {
			return func(_, _ string) time.Duration { return 150 * time.Millisecond }
		},
		"the leader's link loses 5 %": func(leader string) linkDelay {
			return func(from, to string) time.Duration {
				if (from == leader || to == leader) && rand.IntN(20) == 0 {
					return 200 * time.Millisecond // TCP's shortest retransmission timeout
				}
				return 0
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, setDelay := delayedCluster(t, name == starved)
			leader := leaderOf(t, nodes)
			term, _ := leader.store.Leading()
			setDelay(delay("http://" + leader.peer))
			for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(100 * time.Millisecond) {
				if now, leads := leader.store.Leading(); now != term || !leads {
					t.Fatalf("the leadership has moved after %s", time.Since(began))
				}
			}
		})
	}
}
