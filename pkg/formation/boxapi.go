package formation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/forming"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// The API between boxes, over connections whose two sides have proven key and token:
//
//	POST /v1/box     what the asking box is -> what this one is
//	GET  /v1/shared  authorities and keys; for boxes to which this member's group belongs
//	POST /v1/seat    a blank box wants to be a server of this group -> granted, or what it waits for, or whom to ask
//	GET  /v1/site    where the servers are and the hash of their authority; for agents, whose form of the token opens nothing else here
type (
	// boxView is what a box says of itself.
	boxView struct {
		forming.Record
		Name      string       `json:"name"`
		Instance  uint64       `json:"run,string"`
		Port      uint16       `json:"port"`
		Addresses []netip.Addr `json:"addresses"`
		Time      time.Time    `json:"time"`
		Known     []Place      `json:"known,omitempty"` // other boxes that it has talked to
		// Alike are settings that all servers must have alike.
		Alike map[string]string `json:"alike,omitempty"`
		// For a box with the same key: whether this one was let start its datastore, or found the other one running.
		Runs   bool `json:"runs,omitempty"`
		Yields bool `json:"yields,omitempty"`
		// Lives and Voters are of the group, see Standing. Removed tells the box that asked that it was put out of the group.
		Lives   bool `json:"lives,omitempty"`
		Voters  int  `json:"voters,omitempty"`
		Removed bool `json:"removed,omitempty"`
		// Has tells up to which entry of its group's log the box has all that clients may have been told of. Where its log is damaged that is
		// what it has applied, and zero before it has read either.
		Has forming.Entry `json:"has,omitzero"`
		// Proof shows the box that asked that this one is a server of the site; see siteProof.
		Proof  []byte `json:"proof,omitempty"`
		proven bool   // by Proof, once for all: it is the box that has the key
	}
	seatRequest struct {
		Name  string `json:"name"`
		Spare bool   `json:"spare,omitempty"` // it was answered so before
	}
	seatAnswer struct {
		Granted bool             `json:"granted"`
		Group   uint64           `json:"group,string"`
		Members []forming.Member `json:"members,omitempty"` // to ask for data
		Ask     string           `json:"ask,omitempty"`     // the box that decides
		Known   []Place          `json:"known,omitempty"`   // where those are
		// Supersedes are the groups in whose place this one is; see forming.Record.
		Supersedes []uint64                 `json:"supersedes,omitempty"`
		Had        map[uint64]forming.Entry `json:"had,omitempty"`
		Wait       string                   `json:"wait,omitempty"`
		Try        string                   `json:"try,omitempty"`
		Spare      bool                     `json:"spare,omitempty"`
		// Open tells that the token still admits servers as it is. Pass is for a box that may have to wait for months.
		Open bool   `json:"open,omitempty"`
		Pass string `json:"pass,omitempty"`
	}
	// siteFacts is what an agent needs to join like any other.
	siteFacts struct {
		Site    string   `json:"site"`
		CAHash  string   `json:"caHash"`
		Servers []string `json:"servers"` // URLs
		Token   string   `json:"token"`   // of agents
		// Refused tells why there is no token.
		Refused string `json:"refused,omitempty"`
		Try     string `json:"try,omitempty"`
	}
)

// SeatGiver decides who becomes a member of a running group.
type SeatGiver interface {
	// Seat is asked again and again by a blank box, known by its fingerprint. Only the one that decides grants; others name it. spare is
	// what was answered to the box before.
	Seat(ctx context.Context, box, name string, spare bool) (Seat, error)
	// Has tells whether a box is a member, learners included.
	Has(ctx context.Context, box string) (bool, error)
	// Removed tells that a box is no member, by the word of a majority; false when there is none before ctx ends.
	Removed(ctx context.Context, box string) bool
	// Standing is how the group does, by what this server sees of it.
	Standing() Standing
}

// Standing is how a group does.
type Standing struct {
	Leader bool // there is one now: a majority is there
	// Lives tells that the group has had a leader for a while, and without a long break: it is no group that wakes up for a moment.
	Lives     bool
	Voters    int
	Committed forming.Entry // all up to this one of its log; none unless it has lived since this server started
}

// Seat is the answer to a box that wants to be a server.
type Seat struct {
	Granted   bool
	Members   []forming.Member
	Ask       string // fingerprint of the box that decides
	Wait, Try string // why not yet
	Spare     bool   // a server with the name of the box is alive
}

func (b *Box) view() boxView {
	known, standing := b.known(b.met()...), b.standing()
	_, has := b.progress(b.now())
	b.mu.Lock()
	defer b.mu.Unlock()
	if has == unread { // others would take this server for the one with the latest changes
		has = b.applied
	}
	return boxView{
		Record: b.record, Name: b.Name, Instance: b.instance, Port: b.Port, Addresses: b.Addresses(), Time: time.Now(), Known: known, Alike: b.Alike,
		Runs: b.twin.runs, Yields: b.twin.yields, Lives: standing.Lives, Voters: standing.Voters, Has: has,
	}
}

// check refuses what no box says of itself, asked or unasked: whoever has the token may be on the other side.
func (v boxView) check(box string) error {
	if v.Box != box || v.Port == 0 || len(v.Name) > 253 || len(v.Addresses) > maxNodeAddresses || len(v.Alike) > maxAlike || (v.Vote != forming.Blank && v.Proposal == nil) {
		return remedy.Wrap(fmt.Errorf("%w: a node that makes no sense", ErrBadRequest), "use the same version of atoll on all nodes")
	}
	return nil
}

// serve is the component that answers other boxes.
func (b *Box) serve(ctx context.Context, ready func()) error {
	// Closing the server does not wait for its handlers, and they write to the data directory. The write lock is taken
	// for good when the component ends.
	var serving sync.RWMutex
	defer func() { serving.Lock() }()
	mux := http.NewServeMux()
	for pattern, handler := range map[string]func(*http.Request) (any, error){
		"POST /v1/box": b.handleBox, "GET /v1/shared": b.handleShared, "POST /v1/seat": b.handleSeat, "GET " + sitePath: b.handleSite,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if !serving.TryRLock() {
				panic(http.ErrAbortHandler)
			}
			defer serving.RUnlock()
			ctx, cancel := context.WithTimeout(r.Context(), 15*time.Second)
			defer cancel()
			r.Body = http.MaxBytesReader(w, r.Body, maxRequestBytes)
			var answer any
			err := noAgent(r)
			if err == nil || r.URL.Path == sitePath {
				answer, err = handler(r.WithContext(ctx))
			}
			if err != nil {
				b.log.Debug("request of a node refused", "path", r.URL.Path, "peer", identity.Short(boxOf(r)), "err", err)
				writeProblem(w, err)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(answer) // a box that is gone reads nothing
		})
	}
	for _, e := range b.extras {
		mux.Handle(e.pattern, e.handler)
	}
	server := &http.Server{
		Handler: mux, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: 30 * time.Second,
		MaxHeaderBytes: maxHeaderBytes, ConnContext: rememberBox, ErrorLog: slog.NewLogLogger(b.log.Handler(), slog.LevelDebug),
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	stop, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		<-stop.Done()
		_ = server.Close() // whoever asked asks again
	})
	defer b.http.close()
	ready()
	err := server.Serve(&boxListener{Listener: b.Listener, id: b.identity, token: b.Token, limiter: b.limiter})
	if ctx.Err() != nil && errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve nodes: %w", err)
}

func (b *Box) handleBox(r *http.Request) (any, error) {
	var v boxView
	if err := decode(r, &v); err != nil {
		return nil, err
	}
	if err := v.check(boxOf(r)); err != nil {
		return nil, err
	}
	v.Removed = false // said by who is asked only: else one request could end a server
	b.took(v, peer(r))
	answer := b.view()
	answer.Proof = b.siteProof(v.Box, answer.Box)
	b.mu.Lock()
	seats := b.seats
	b.mu.Unlock()
	if group := answer.Group(); seats != nil && group != 0 && group == v.Group() && seats.Standing().Leader {
		answer.Removed, answer.Known = b.news(r.Context(), seats, v.Box)
	}
	return answer, nil
}

// news is what a box is told that takes itself for a member of this group: whether it is none any more, for its companions of that time may all be gone, and
// where the members are, for those who joined while it was off know as little of it.
func (b *Box) news(ctx context.Context, seats SeatGiver, box string) (removed bool, where []Place) {
	ctx, cancel := context.WithTimeout(ctx, fenceWithin/3) // whoever asks gives up after fenceWithin
	defer cancel()
	var members []string
	for _, p := range b.dir.list() {
		if has, err := seats.Has(ctx, p.Box); err == nil && has {
			members = append(members, p.Box)
		}
	}
	return seats.Removed(ctx, box), b.known(members...)
}

// handleShared hands out the secrets of the site, to its members only.
func (b *Box) handleShared(r *http.Request) (any, error) {
	self, box := b.now(), boxOf(r)
	if self.Vote != forming.Committed {
		return nil, notReady(errors.New("this node is not a datastore member itself"))
	}
	first := !self.Joined && slices.ContainsFunc(self.Proposal.Members, func(m forming.Member) bool { return m.Box == box })
	if !first {
		b.mu.Lock()
		seats := b.seats
		b.mu.Unlock()
		if seats == nil {
			return nil, notReady(errors.New("the datastore does not run yet"))
		}
		if has, err := seats.Has(r.Context(), box); err != nil || !has {
			return nil, notReady(errors.Join(errors.New("node is not a datastore member"), err))
		}
	}
	shared, err := b.Shared()
	if err != nil {
		return nil, err
	}
	b.log.Info("a server of the site was given its keys", "peer", identity.Short(box))
	return shared, nil
}

func (b *Box) handleSeat(r *http.Request) (any, error) {
	var request seatRequest
	if err := decode(r, &request); err != nil {
		return nil, err
	}
	if !pki.ValidNodeName(request.Name) {
		return nil, remedy.Wrap(fmt.Errorf("%w: %q is not the name of a node", ErrBadRequest, printable(request.Name)), "give this machine another name with --node-name")
	}
	self := b.now()
	b.mu.Lock()
	seats := b.seats
	b.mu.Unlock()
	if seats == nil || self.Vote != forming.Committed {
		return seatAnswer{Wait: "the site is starting"}, nil
	}
	if err := b.admit(r); err != nil {
		if has, hasErr := seats.Has(r.Context(), boxOf(r)); hasErr != nil || !has { // one with a seat has come too late to hear of it
			return seatAnswer{Wait: err.Error(), Try: remedy.Of(err)}, nil
		}
	}
	seat, err := seats.Seat(r.Context(), boxOf(r), request.Name, request.Spare)
	if err != nil {
		return nil, notReady(err)
	}
	named := []string{seat.Ask}
	for _, m := range seat.Members {
		named = append(named, m.Box)
	}
	pass := ""
	if seat.Spare {
		pass = b.makePass()
	}
	return seatAnswer{
		Granted: seat.Granted, Group: self.Group(), Supersedes: self.Supersedes, Had: self.Had, Members: seat.Members, Ask: seat.Ask, Known: b.known(named...),
		Wait: seat.Wait, Try: seat.Try, Spare: seat.Spare, Open: b.doorLeft() > 0, Pass: pass,
	}, nil
}

// sitePath is what agents ask.
const sitePath = "/v1/site"

// renewalHeader carries sitetoken.Token.Renewal.
const renewalHeader = "Atoll-Renewal"

// RenewalKey is the key with which servers of a site renew its token.
func RenewalKey(dataDir string) ([]byte, error) {
	return pki.SiteKey(dataDir, "renewal of the site token")
}

// AgentRenewalKey is the key with which servers renew the token for agents. Once the tokens of the site were rotated it is another one, made of the secret that
// agents join with now, and only tokens that were renewed with it let agents join: those of before may be in the hands of a thief.
func AgentRenewalKey(dataDir string) (key []byte, rotated bool, err error) {
	former, err := pki.FormerTokens(dataDir)
	if err != nil {
		return nil, false, err
	}
	if len(former) == 0 {
		key, err = RenewalKey(dataDir)
		return key, false, err
	}
	secret, err := pki.ReadToken(pki.PathsIn(dataDir).AgentToken)
	if err != nil {
		return nil, false, err
	}
	key, err = pki.SiteKey(dataDir, "renewal of the token for agents since "+secret.Secret())
	return key, true, err
}

// admitAgent is admit for agents, to whom a token never closes.
func (b *Box) admitAgent(r *http.Request) error {
	key, rotated, err := AgentRenewalKey(b.DataDir)
	if err != nil {
		return notReady(err)
	}
	admits := b.Token.Admits
	if rotated {
		admits = b.Token.AdmitsRenewed
	}
	return admits(b.Clock.Read().Effective, r.Header.Get(renewalHeader), key)
}

func (b *Box) handleSite(r *http.Request) (any, error) {
	if b.now().Vote != forming.Committed {
		return nil, notReady(errors.New("the site is not formed yet"))
	}
	hash, err := pki.CAHash(b.DataDir)
	if err != nil {
		return nil, notReady(err)
	}
	token, err := pki.ReadToken(pki.PathsIn(b.DataDir).AgentToken)
	if err != nil {
		return nil, notReady(err)
	}
	facts := siteFacts{Site: b.Token.Site(), CAHash: hash, Servers: b.Servers(), Token: token.Secret()}
	if err := b.admitAgent(r); err != nil {
		facts.Token, facts.Refused, facts.Try = "", err.Error(), remedy.Of(err)
		if errors.Is(err, sitetoken.ErrExpired) { // the remedy is for servers
			facts.Try = "run `sudo atoll token agent` on a server of the site, and give this node the token that it prints"
		}
	}
	return facts, nil
}

// Servers lists the URLs of the API on all servers of the site, this one first. A member names only those that it has heard to be of its group: while the
// site runs twice, what is written to the others' API is not written here.
func (b *Box) Servers() []string {
	var urls []string
	add := func(at netip.AddrPort) {
		if u := "https://" + at.String(); !slices.Contains(urls, u) {
			urls = append(urls, u)
		}
	}
	ofOneLink := func(at netip.AddrPort) bool { return at.Addr().Zone() != "" }
	for _, a := range b.Addresses() {
		if at := netip.AddrPortFrom(a, b.Port); !ofOneLink(at) {
			add(at)
		}
	}
	b.mu.Lock()
	self, own, mates := b.record.Box, b.record.Group(), map[string]bool{}
	for box, v := range b.views {
		mates[box] = v.Group() == own
	}
	b.mu.Unlock()
	for _, p := range b.dir.list() {
		places := slices.DeleteFunc(p.Places, ofOneLink)
		if p.Server && p.Box != self && len(places) > 0 && (own == 0 || mates[p.Box]) {
			add(places[0])
		}
	}
	return urls
}

// boxClient asks other boxes. Connections are kept, one pool for each box.
type boxClient struct {
	box  *Box
	http *http.Client

	mu    sync.Mutex
	lasts map[string]netip.Addr // where a box answered last
}

func newBoxClient(b *Box) *boxClient {
	c := &boxClient{box: b, lasts: map[string]netip.Addr{}}
	c.http = &http.Client{
		Transport: &http.Transport{
			DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				host, _, err := net.SplitHostPort(address)
				if err != nil {
					return nil, err
				}
				return c.dial(ctx, host)
			},
			ResponseHeaderTimeout: 15 * time.Second, IdleConnTimeout: 20 * time.Second, MaxIdleConnsPerHost: 1,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return errors.New("the node sends elsewhere") },
	}
	return c
}

func (c *boxClient) close() { c.http.CloseIdleConnections() }

// dial connects to a box wherever it was seen.
func (c *boxClient) dial(ctx context.Context, box string) (net.Conn, error) {
	places := c.box.dir.places(box)
	conn, at, err := firstOf(ctx, places, func(ctx context.Context, at netip.AddrPort) (net.Conn, error) {
		conn, _, err := dialBox(ctx, c.box.identity(), c.box.Token.FormingKey(), at, box)
		return conn, err
	})
	if err != nil {
		return nil, err
	}
	c.box.dir.worked(box, at)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.lasts) > maxBoxes {
		clear(c.lasts)
	}
	c.lasts[box] = at.Addr()
	return conn, nil
}

func (c *boxClient) last(box string) netip.Addr {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lasts[box]
}

// meet finds out which box is at an address that a person gave.
func (c *boxClient) meet(ctx context.Context, hint string) error {
	host, port, err := net.SplitHostPort(hint)
	if err != nil {
		return err
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return err
	}
	number, err := net.DefaultResolver.LookupPort(ctx, "tcp", port)
	if err != nil {
		return err
	}
	for _, a := range addrs {
		at := netip.AddrPortFrom(a.Unmap(), uint16(number)) //nolint:gosec // a port
		conn, box, dialErr := dialBox(ctx, c.box.identity(), c.box.Token.FormingKey(), at, "")
		if errors.Is(dialErr, ErrOtherToken) {
			c.box.heardForeign(at.Addr())
		}
		if dialErr != nil {
			err = dialErr
			continue
		}
		conn.Close()
		if box != c.box.Fingerprint() {
			c.box.dir.see(box, hint, true, at)
		} else {
			c.box.proveClone(ctx, at)
		}
		return nil
	}
	return err
}

// call sends one request to a box and decodes the answer.
func (c *boxClient) call(ctx context.Context, box, method, path string, body, answer any) error {
	var data []byte
	if body != nil {
		var err error
		if data, err = json.Marshal(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, "https://"+box+path, bytes.NewReader(data))
	if err != nil {
		return err
	}
	c.box.showRenewals(request.Header)
	response, err := c.http.Do(request)
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err // without the URL, which is a fingerprint
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return readProblem(response)
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxAnswerBytes)).Decode(answer); err != nil {
		return fmt.Errorf("read the answer of a node: %w", err)
	}
	return nil
}

// firstOf tries places one after the other, each a little later than the one before, and returns the first connection.
func firstOf(ctx context.Context, places []netip.AddrPort, dial func(context.Context, netip.AddrPort) (net.Conn, error)) (net.Conn, netip.AddrPort, error) {
	if len(places) == 0 {
		return nil, netip.AddrPort{}, errors.New("nobody knows where the node is")
	}
	ctx, cancel := context.WithCancel(ctx)
	type outcome struct {
		conn net.Conn
		at   netip.AddrPort
		err  error
	}
	results := make(chan outcome, len(places))
	for i, at := range places {
		go func() {
			select { // bounded by ctx: ends soon after the caller has what it wants
			case <-time.After(time.Duration(i) * 250 * time.Millisecond):
				conn, err := dial(ctx, at)
				results <- outcome{conn, at, err}
			case <-ctx.Done():
				results <- outcome{nil, at, ctx.Err()}
			}
		}()
	}
	var problems []error
	for left := len(places); left > 0; left-- {
		r := <-results
		if r.err != nil {
			problems = append(problems, r.err)
			continue
		}
		cancel()
		go func() { // those that come too late
			for range left - 1 {
				if late := <-results; late.conn != nil {
					late.conn.Close()
				}
			}
		}()
		return r.conn, r.at, nil
	}
	cancel()
	return nil, netip.AddrPort{}, errors.Join(problems...)
}
