package database

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/retry"
)

const (
	// commitTimeout is how long a client waits for an answer before it tries the next node.
	commitTimeout = 6 * time.Second
	retryPause    = 100 * time.Millisecond
	// usualPause between commits leaves the processors to the nodes.
	usualPause = 50 * time.Millisecond
)

// A sale appends a row and rewrites another in one transaction.
const (
	schema = `CREATE TABLE IF NOT EXISTS sales (id bigint PRIMARY KEY, receipt text NOT NULL);
CREATE TABLE IF NOT EXISTS total (id int PRIMARY KEY, sales bigint NOT NULL);
INSERT INTO total VALUES (1, 0) ON CONFLICT DO NOTHING;`
	sale = `BEGIN; INSERT INTO sales VALUES (%d, 'receipt %[1]d'); UPDATE total SET sales = sales + 1; COMMIT;`
)

// Client commits numbered sales to one database, and logs those that were acknowledged.
type Client struct {
	Engine Engine
	app    App
	dial   DialFunc
	nodes  []netip.Addr
	turn   atomic.Int64
	pace   atomic.Int32

	mu      sync.Mutex
	lastID  int64
	acks    []Ack // in the order of their arrival
	lastErr error
}

// Ack is an acknowledged commit.
type Ack struct {
	ID             int64
	Sent, Answered time.Time
}

// NewClient returns a client that tries the nodes in turn.
func NewClient(app App, engine Engine, dial DialFunc, nodes []netip.Addr) *Client {
	return &Client{Engine: engine, app: app, dial: dial, nodes: nodes}
}

// CreateTables must succeed once before Run.
func (c *Client) CreateTables(ctx context.Context) error {
	_, err := c.query(ctx, schema)
	return err
}

// Run commits one sale after the other until ctx ends, and reconnects after every error.
func (c *Client) Run(ctx context.Context) {
	for ctx.Err() == nil {
		err := c.runSession(ctx)
		c.mu.Lock()
		c.lastErr = err
		c.mu.Unlock()
		retry.Sleep(ctx, retryPause)
	}
}

func (c *Client) runSession(ctx context.Context) error {
	session, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer session.Close()
	for {
		committing, cancel := context.WithTimeout(ctx, commitTimeout)
		err := c.Commit(committing, session)
		cancel()
		if err != nil {
			return err
		}
		for Pace(c.pace.Load()) != Hurried && ctx.Err() == nil {
			retry.Sleep(ctx, usualPause)
			if Pace(c.pace.Load()) == Usual {
				break
			}
		}
	}
}

// Pace is how fast Run commits.
type Pace int32

// The paces.
const (
	Usual   Pace = iota
	Hurried      // without a pause, so that a fault is likely to hit a commit
	Idle         // not at all
)

// SetPace takes effect after the current commit.
func (c *Client) SetPace(pace Pace) { c.pace.Store(int32(pace)) }

// Commit sends the next sale over a session.
func (c *Client) Commit(ctx context.Context, session Session) error {
	c.mu.Lock()
	c.lastID++
	ack := Ack{ID: c.lastID, Sent: time.Now()}
	c.mu.Unlock()
	if _, err := session.Query(ctx, fmt.Sprintf(sale, ack.ID)); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	ack.Answered = time.Now()
	c.acks = append(c.acks, ack)
	return nil
}

// Acks returns the log. The caller must not change it.
func (c *Client) Acks() []Ack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.acks)
}

// FirstAck returns when the first commit that was sent after since was acknowledged, or else the client's last error.
func (c *Client) FirstAck(since time.Time) (time.Time, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ack := range answeredAfter(c.acks, since) {
		if ack.Sent.After(since) {
			return ack.Answered, nil
		}
	}
	return time.Time{}, fmt.Errorf("%s has acknowledged nothing since %s; last error: %w", c.Engine, since.Format(time.TimeOnly), c.lastErr)
}

// LongestPause returns the longest time between since and now without an acknowledgement.
func (c *Client) LongestPause(since time.Time) (longest time.Duration) {
	for _, ack := range answeredAfter(c.Acks(), since) {
		longest, since = max(longest, ack.Answered.Sub(since)), ack.Answered
	}
	return max(longest, time.Since(since))
}

func answeredAfter(acks []Ack, since time.Time) []Ack {
	i, _ := slices.BinarySearchFunc(acks, since, func(a Ack, t time.Time) int { return a.Answered.Compare(t) })
	return acks[i:]
}

func (c *Client) connect(ctx context.Context) (Session, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return c.app.Connect(ctx, c.Engine, c.dial, c.nodes[int(c.turn.Add(1))%len(c.nodes)])
}

func (c *Client) query(ctx context.Context, sql string) ([]string, error) {
	session, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	return session.Query(ctx, sql)
}
