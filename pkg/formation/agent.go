package formation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atollhq/atoll/internal/atomicfile"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// AgentConfig is what a node needs that joins a site.
type AgentConfig struct {
	DataDir   string
	Server    string    // URL
	Token     pki.Token // may be zero for a node that has joined before
	NodeName  string
	Addresses func() []netip.Addr // of this machine; asked again, for they change
	Clock     *pki.Clock
	OnCluster func(Cluster) // told of changed facts while running; may be nil
	// Locate, when set, finds server and token anew for each join; Seen lists servers besides those that the site has told.
	Locate func(ctx context.Context) (server string, token pki.Token, err error)
	Seen   func() []string
}

// refreshEvery is how often the facts of the cluster are asked for: servers are replaced, and the last one that a node knows may be the next.
const refreshEvery = 5*time.Minute - time.Second // the Keeper looks each minute

// confirmEvery is how often a node asks whether it is still one of the site, while no server answers. Those that are cut off for five minutes may be replaced.
const confirmEvery = 3 * time.Second

// Agent joins a site and stays a member.
type Agent struct {
	AgentConfig
	log *slog.Logger

	replaced     chan struct{} // closed once
	noteReplaced func()
	silent       atomic.Bool // no server has answered the last question

	mu      sync.Mutex
	cluster Cluster
	problem error
}

// NewAgent prepares an agent; it touches neither disk nor network.
func NewAgent(c AgentConfig, log *slog.Logger) *Agent {
	a := &Agent{AgentConfig: c, log: log.With("component", "formation"), replaced: make(chan struct{})}
	a.noteReplaced = sync.OnceFunc(func() { close(a.replaced) })
	return a
}

// Join returns when this node is a member, or ctx ends. A node that has joined before goes on with what it has, also when
// no server can be reached. Whatever is wrong is logged once, shown by Problem, and tried again: a person may put it right elsewhere. Errors: ErrNameTaken
// when another machine has taken the place of this one, see KeepName.
func (a *Agent) Join(ctx context.Context) (Cluster, error) {
	if err := clusterFormat.CheckFile(a.clusterFile()); err != nil {
		return Cluster{}, err
	}
	renew, err := pki.NodeValid(a.DataDir, a.NodeName, a.Addresses(), a.Clock.Read())
	if err == nil {
		if cluster, readErr := a.load(); readErr == nil {
			if renew != "" {
				a.log.Info("certificates are to be renewed", "why", renew)
			}
			a.set(cluster)
			err := a.confirmName(ctx)
			return a.current(), err
		}
	}
	enter := a.join
	if errors.Is(err, pki.ErrExpired) { // it belongs to the site, however long it was off; its token may have ended as well
		if cluster, readErr := a.load(); readErr == nil {
			a.set(cluster) // says where to ask
			enter = func(ctx context.Context) error { return a.keep(ctx, a.Addresses()) }
		}
	}
	backoff := retry.Backoff{First: time.Second, Max: 30 * time.Second}
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Minute)
		err := enter(attempt)
		cancel()
		if err == nil {
			_ = a.record(nil)
			return a.current(), nil
		}
		if ctx.Err() != nil {
			return Cluster{}, ctx.Err()
		}
		a.note(err)
		wait := backoff.Next()
		var r *refusal
		if errors.As(err, &r) {
			wait = max(wait, r.after)
		}
		if !retry.Sleep(ctx, wait) {
			return Cluster{}, ctx.Err()
		}
	}
}

// Keeper returns the component that keeps the certificates valid and the facts of the cluster fresh. Run it after Join.
func (a *Agent) Keeper() *pki.Keeper {
	last := a.Addresses()
	var asked time.Time // monotonic; the first look is a minute after the start: a node that started without a server asks one soon
	return &pki.Keeper{
		DataDir: a.DataDir, Clock: a.Clock, Log: a.log,
		Changed: func() bool { return time.Since(asked) > refreshEvery || !reflect.DeepEqual(last, a.Addresses()) },
		Ensure: func(ctx context.Context) error {
			asked = time.Now()
			addrs := a.Addresses()
			attempt, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			err := a.keep(attempt, addrs)
			_ = a.record(err) // the Keeper logs it
			if errors.Is(err, ErrNameTaken) {
				err = errors.Join(err, a.giveUpName())
			}
			if err == nil {
				last = addrs
			}
			return err
		},
	}
}

// Problem tells why this node is not, or not any more, in touch with its site.
func (a *Agent) Problem() (pki.Problem, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.problem == nil {
		return pki.Problem{}, false
	}
	return pki.Problem{Text: a.problem.Error(), Remedy: remedy.Of(a.problem)}, true
}

// Silent tells that no server has answered the last question of a node that has joined.
func (a *Agent) Silent() bool { return a.silent.Load() }

// KeepName returns ErrNameTaken when another machine has the name of this node, which was silent for long. Its programs must end then: two kubelets of one
// name undo what the other does. The next start joins anew, or says why it cannot. It returns nil when ctx ends.
func (a *Agent) KeepName(ctx context.Context) error {
	tick := time.NewTicker(confirmEvery)
	defer tick.Stop()
	for {
		select {
		case <-a.replaced:
			return ErrNameTaken
		case <-ctx.Done():
			return nil
		case <-tick.C:
			if a.silent.Load() { // so it may have been replaced; the Keeper would hear of that a minute after the node is back
				_ = a.confirmName(ctx) // closes replaced
			}
		}
	}
}

// confirmName asks all servers at once, for two seconds, whether the name is still that of this node. It is, as long as none says otherwise. The facts that come
// with the answer are those of today, for a node that starts.
func (a *Agent) confirmName(whole context.Context) error {
	ctx, cancel := context.WithTimeout(whole, 2*time.Second)
	servers := a.Servers()
	type answer struct {
		cluster Cluster
		err     error
	}
	answers := make(chan answer, len(servers))
	var asked sync.WaitGroup
	defer asked.Wait()
	defer cancel()
	unknown := false
	for _, server := range servers {
		asked.Go(func() {
			cluster, _, err := FetchCluster(ctx, server, a.DataDir, a.Clock.Now)
			answers <- answer{cluster, err}
		})
	}
	for range servers {
		switch heard := <-answers; {
		case errors.Is(heard.err, ErrNameTaken):
			return errors.Join(heard.err, a.giveUpName())
		case errors.Is(heard.err, ErrUnknownNode):
			unknown = true
		case heard.err == nil:
			a.silent.Store(false)
			heard.cluster.APIServers = a.current().APIServers // the first to answer may be of another group, see Servers
			a.set(heard.cluster)
			return nil
		}
	}
	if unknown { // its Node was deleted, and its kubelet may not register before it has joined again
		a.silent.Store(false)
		attempt, stop := context.WithTimeout(whole, 10*time.Second)
		defer stop()
		a.note(a.join(attempt)) // without a good token it goes on: the Keeper tries again
		return nil
	}
	a.silent.Store(true)
	return nil
}

func (a *Agent) giveUpName() error {
	if err := os.Remove(pki.PathsIn(a.DataDir).KubeletClient); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("give up the name of this node: %w", err)
	}
	a.noteReplaced()
	return nil
}

// keep renews what has to be renewed.
func (a *Agent) keep(ctx context.Context, addrs []netip.Addr) error {
	why, err := pki.NodeValid(a.DataDir, a.NodeName, addrs, a.Clock.Read())
	expired := errors.Is(err, pki.ErrExpired)
	if expired {
		why = err.Error()
	} else if err != nil {
		a.log.Warn("the certificates of this node cannot be used, joining again", "err", err)
		return a.join(ctx)
	}
	if why == "" {
		return a.refresh(ctx)
	}
	rotate := expired || pki.RotationAsked(a.DataDir)
	keys, err := pki.LoadNodeKeys(a.DataDir)
	if rotate {
		keys, err = pki.NewNodeKeys()
	}
	if err != nil {
		return err
	}
	bundle, err := tryServers(a.Servers(), func(server string) (Bundle, error) {
		return Renew(ctx, server, a.DataDir, keys, addrs, a.Clock.Now)
	})
	a.silent.Store(errors.Is(err, ErrUnreachable) || errors.Is(err, ErrOtherSite))
	if errors.Is(err, ErrUnknownNode) || errors.Is(err, ErrCertificate) || expired && errors.Is(err, ErrNameTaken) { // of which the other machine may be gone, too
		level := slog.LevelWarn
		if expired { // Join comes here at each attempt, and tells once what comes of it
			level = slog.LevelDebug
		}
		a.log.Log(ctx, level, "the server does not renew, joining again", "err", err)
		return a.join(ctx)
	}
	if err != nil {
		return err
	}
	if err := a.save(bundle); err != nil {
		return err
	}
	a.log.Info("certificates renewed", "why", why)
	if rotate {
		return pki.RotationDone(a.DataDir)
	}
	return nil
}

// refresh asks for the facts of the cluster. Only a node that was put out of the site hears an error: without a
// server in reach a node goes on, and its certificates are good.
func (a *Agent) refresh(ctx context.Context) error {
	cluster, err := tryServers(a.Servers(), func(server string) (Cluster, error) {
		cluster, _, err := FetchCluster(ctx, server, a.DataDir, a.Clock.Now)
		return cluster, err
	})
	switch {
	case errors.Is(err, ErrUnknownNode):
		return a.join(ctx)
	case errors.Is(err, ErrNameTaken):
		return err
	case err != nil:
		a.silent.Store(true)
		a.log.Debug("facts of the cluster not refreshed", "err", err)
		return nil
	}
	return a.remember(cluster)
}

// join joins once, at the first server that lets this node in.
func (a *Agent) join(ctx context.Context) error {
	if a.Locate != nil {
		server, token, err := a.Locate(ctx)
		if err != nil {
			return err
		}
		a.mu.Lock()
		a.Server, a.Token = server, token
		a.mu.Unlock()
	}
	if a.Token == (pki.Token{}) {
		return remedy.Wrap(errors.New("this node has no valid certificates and no token to get some"), "give the one that `sudo atoll token agent` prints on a server, with --token or ATOLL_TOKEN")
	}
	password, err := pki.EnsureNodePassword(a.DataDir, a.log)
	if err != nil {
		return err
	}
	keys, err := pki.NewNodeKeys()
	if err != nil {
		return err
	}
	known, err := os.ReadFile(pki.PathsIn(a.DataDir).AgentServerCA)
	if err != nil {
		known = nil // the first join
	}
	bundle, err := tryServers(a.servers(), func(server string) (Bundle, error) {
		return Join(ctx, server, a.Token, NodeRequest{
			Name: a.NodeName, Password: password, Addresses: a.Addresses(), Keys: keys, KnownCA: known, Now: a.Clock.Now,
		})
	})
	if err != nil {
		return err
	}
	if err := a.save(bundle); err != nil {
		return err
	}
	a.log.Info("joined the site", "node", a.NodeName)
	return pki.RotationDone(a.DataDir)
}

// tryServers goes through servers until one of the site answers. A refusal ends it: the others would refuse too. A server of another site may have the address that one of
// this site had; it was shown no secret.
func tryServers[T any](servers []string, ask func(server string) (T, error)) (answer T, err error) {
	var failures []error
	for _, server := range servers {
		answer, err = ask(server)
		if err == nil || !(errors.Is(err, ErrUnreachable) || errors.Is(err, ErrNotAtoll) || errors.Is(err, ErrNotReady) || errors.Is(err, ErrOtherSite)) {
			return answer, err
		}
		failures = append(failures, err)
	}
	return answer, errors.Join(failures...)
}

// servers lists the addresses at which to join: the one that was given, then those that the site has told.
func (a *Agent) servers() []string {
	a.mu.Lock()
	var servers []string
	if a.Server != "" {
		servers = append(servers, a.Server)
	}
	more := slices.Clone(a.cluster.APIServers)
	a.mu.Unlock()
	if a.Seen != nil {
		more = append(more, a.Seen()...)
	}
	for _, s := range more {
		if !slices.Contains(servers, s) {
			servers = append(servers, s)
		}
	}
	return servers
}

// Servers lists the URLs of all API servers that this node knows, the best first: those that its site has told, which are of one group. While a site runs
// as two groups, each has data of its own, and a node that changed between them would end and start pods each time. So it stays with its group for as long as
// one of those servers is well, also when the one that a person once gave belongs to the other.
func (a *Agent) Servers() []string {
	servers := slices.Clone(a.current().APIServers)
	for _, s := range a.servers() {
		if !slices.Contains(servers, s) {
			servers = append(servers, s)
		}
	}
	return servers
}

func (a *Agent) save(b Bundle) error {
	if err := b.Certificates.Save(a.DataDir, b.Keys); err != nil {
		return err
	}
	return a.remember(b.Cluster)
}

func (a *Agent) clusterFile() string { return filepath.Join(a.DataDir, "agent", "etc", "cluster.json") }

// remember keeps the facts of the cluster for a start without a server.
func (a *Agent) remember(cluster Cluster) error {
	data, err := clusterFormat.MarshalIndent(cluster)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(a.clusterFile()), 0o755); err != nil {
		return fmt.Errorf("remember the cluster: %w", err)
	}
	if _, err := atomicfile.WriteIfChanged(a.clusterFile(), append(data, '\n'), 0o644); err != nil {
		return fmt.Errorf("remember the cluster: %w", err)
	}
	before := a.current()
	a.set(cluster)
	if a.OnCluster != nil && !reflect.DeepEqual(before, cluster) {
		a.OnCluster(cluster)
	}
	return nil
}

func (a *Agent) load() (Cluster, error) {
	var cluster Cluster
	data, err := os.ReadFile(a.clusterFile())
	if err != nil {
		return Cluster{}, err
	}
	return cluster, json.Unmarshal(data, &cluster)
}

func (a *Agent) set(c Cluster) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cluster = c
}

func (a *Agent) current() Cluster {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.cluster
}

// note keeps an error for the status page and logs it when it is news.
func (a *Agent) note(err error) {
	if before := a.record(err); err != nil && (before == nil || before.Error() != err.Error()) {
		a.log.Warn("cannot join the site, trying again", "err", err, "try", remedy.Of(err))
	}
}

func (a *Agent) record(err error) (before error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before, a.problem = a.problem, err
	return before
}
