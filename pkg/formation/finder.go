package formation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/discovery"
	"github.com/atollhq/atoll/pkg/formation/identity"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// FinderConfig is what an agent with a site token needs to find its servers.
type FinderConfig struct {
	Token    sitetoken.Token
	Name     string
	Folder   string   // to remember where the servers were
	Hints    []string // HOST:PORT
	SkipLink func(name string) bool
	Links    func() ([]net.Interface, error) // net.Interfaces when nil
}

// Finder is the component of an agent that listens for the servers of its site: they may move at any time.
type Finder struct {
	box   *Box // under a key of this run; it takes part in nothing
	lan   *discovery.LAN
	finds atomic.Bool // it is asked for a server, and none has answered yet
	heard atomic.Bool // a server, in this run

	// Silent tells that no server answers the agent that has joined; see Agent.Silent. It is set before Run.
	Silent func() bool
	met    contact // with a server; of searches alone
}

// NewFinder prepares a finder.
func NewFinder(c FinderConfig, log *slog.Logger) (*Finder, error) {
	hints := filepath.Join(c.Folder, "boxes.json")
	if err := directoryFormat.CheckFile(hints); err != nil {
		return nil, err
	}
	id, err := identity.Passing()
	if err != nil {
		return nil, err
	}
	sealer, err := discovery.NewSealer(c.Token.DiscoveryKey(), c.Token.ID())
	if err != nil {
		return nil, err
	}
	f := &Finder{Silent: func() bool { return false }, box: &Box{
		BoxConfig: BoxConfig{Token: c.Token, Name: c.Name, Hints: c.Hints, Addresses: func() []netip.Addr { return nil }},
		log:       log.With("component", "finder"), instance: rand.Uint64(), id: id, poke: make(chan struct{}, 1), wake: make(chan struct{}, 1),
		dir: openDirectory(hints), views: map[string]seen{}, odd: map[string]bool{}, foreign: map[netip.Addr]time.Time{},
	}}
	f.box.record.Box = id.Fingerprint()
	f.box.http = newBoxClient(f.box)
	f.lan = discovery.NewLAN(discovery.Config{
		Sealer: sealer, Every: f.every, Asking: f.asking, Heard: f.hear, Foreign: f.box.heardForeign,
		Announce: func() discovery.Announcement {
			return discovery.Announcement{Box: id.Fingerprint(), Instance: f.box.instance, Name: c.Name, Port: 1, State: agentState}
		},
		Skip: c.SkipLink, Links: c.Links, Poke: f.box.poke, Search: f.searches,
	}, log)
	return f, nil
}

// asking tells whether all servers shall answer. An agent that has joined before asks for none when it starts again, and wants to hear where they are now.
func (f *Finder) asking() bool { return f.finds.Load() || !f.heard.Load() }

// searches tells whether this agent is to call every address of its networks: no server has answered it for long. While it was off all of them may have moved, and where
// multicast is blocked they do not hear it ask.
func (f *Finder) searches() bool {
	return f.met.lost(!f.finds.Load() && !f.Silent())
}

func (f *Finder) every() time.Duration {
	if !f.asking() {
		return time.Hour // others need not hear of an agent
	}
	return time.Second + rand.N(200*time.Millisecond)
}

func (f *Finder) hear(a discovery.Announcement, from netip.Addr) {
	f.box.heard(a, from)
	if a.State != agentState {
		f.heard.Store(true)
	}
}

// Name implements run.Component.
func (*Finder) Name() string { return "finder" }

// Run implements run.Component.
func (f *Finder) Run(ctx context.Context, ready func()) error {
	defer f.box.http.close()
	return f.lan.Run(ctx, ready)
}

// Servers lists the URLs of all servers that were ever seen.
func (f *Finder) Servers() []string { return f.box.Servers() }

// Others lists the servers that were ever seen, and Client asks them; see Box.
func (f *Finder) Others() []Place { return f.box.Others() }

// Client asks the servers. It trusts keys, not certificates or clocks.
func (f *Finder) Client() *http.Client { return f.box.Client() }

// Find asks the servers until one tells what an agent needs to join: a server, and a token with the hash of the site's authority. It asks
// once; the caller repeats.
func (f *Finder) Find(ctx context.Context) (server string, token pki.Token, err error) {
	f.finds.Store(true)
	poke(f.box.poke)
	f.box.askHints(ctx)
	var problems []error
	for _, p := range f.box.dir.list() {
		var facts siteFacts
		ask, cancel := context.WithTimeout(ctx, 3*time.Second)
		err := f.box.http.call(ask, p.Box, "GET", sitePath, nil, &facts)
		cancel()
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", p.Name, err))
			continue
		}
		f.finds.Store(false) // also when it refuses: nobody has to be looked for
		if facts.Refused != "" {
			problems = append(problems, remedy.Wrap(fmt.Errorf("%s: %s", p.Name, facts.Refused), "%s", facts.Try))
			continue
		}
		if len(facts.Servers) == 0 {
			continue
		}
		if token, err = pki.NewToken(facts.CAHash, pki.UserAgent, facts.Token); err != nil {
			problems = append(problems, err)
			continue
		}
		return facts.Servers[0], token, nil
	}
	if len(problems) == 0 {
		text := "no server of this site is heard"
		f.box.mu.Lock()
		if others := f.box.strangers(); others != "" {
			text += "; nodes with another token are on this network: " + others
		}
		f.box.mu.Unlock()
		problems = append(problems, remedy.Wrap(errors.New(text), "start the servers with the same token; where multicast is blocked, add --server ADDRESS"))
	}
	return "", pki.Token{}, errors.Join(problems...)
}
