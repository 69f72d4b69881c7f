package git

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"

	"github.com/atollhq/atoll/fleet/git/gitclient"
	"github.com/atollhq/atoll/internal/remedy"
)

// Remote is a branch of a repository elsewhere.
type Remote struct {
	URL    string // https://..., ssh://... or user@host:path
	Branch string // main when empty
	// Commit is pulled instead of the head of Branch, if the remote allows that.
	Commit string
	// Username and Password are for https. A token goes into Password; most hosts take any name with it.
	Username, Password string
	// Identity is a private key for ssh, PEM; KnownHosts the host's keys, as in ~/.ssh/known_hosts. Both are needed for ssh.
	Identity, KnownHosts []byte
	// Client is for https; http.DefaultClient when nil.
	Client *http.Client
	// CA holds certificates in PEM that https trusts besides the system's. It has no effect with Client.
	CA []byte
	// MaxBytes bounds one download, in place of Limits.PackBytes, unless it is zero. Limits.TotalBytes is the most.
	MaxBytes int64
	// MaxFileBytes bounds one file of the download, in place of Limits.ObjectBytes, unless it is zero.
	MaxFileBytes int64
}

// ErrUnreachable means that the remote could not be asked: trying again later may help, and nothing was decided.
var ErrUnreachable = errors.New("the repository could not be asked")

// Pull brings the branch of a remote into the repository name, as its main branch, by the same way as a push: with its limits, checks and hooks.
// What the hooks write goes to out. changed is false when there was nothing new. History that was rewritten there is taken as it is.
//
// If the new history fails the limits or checks, the newest commit is pulled without it: nobody can be expected to
// rewrite a shared repository because of a file that was deleted long ago.
func (s *Server) Pull(ctx context.Context, name string, remote Remote, out io.Writer) (commit string, changed bool, err error) {
	if err := s.Create(name); err != nil {
		return "", false, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Limits.Time)
	defer cancel()
	push, q, err := s.fetch(ctx, name, remote, false)
	if unusable, ok := errors.AsType[contentError](err); ok {
		if push, q, err = s.fetch(ctx, name, remote, true); err == nil {
			s.cfg.Log.Info("pulled without history", "repo", name, "commit", push.Updates[0].New, "reason", oneLine(unusable))
		}
	}
	if _, refused := errors.AsType[contentError](err); refused { // named like a commit that a hook refuses
		return push.Updates[0].New, false, err
	}
	if err != nil {
		return "", false, err
	}
	if commit = push.Updates[0].New; q == nil {
		return commit, false, nil
	}
	defer q.remove()
	if err = s.apply(ctx, push, q, out); errors.Is(err, ErrHistory) {
		return s.pullHead(ctx, remote, push, q, out)
	}
	return commit, err == nil, err
}

// pullHead takes the newest commit of a pull whose history a hook has refused. That history stays in its quarantine.
func (s *Server) pullHead(ctx context.Context, remote Remote, refused Push, history *quarantine, out io.Writer) (commit string, changed bool, err error) {
	push, q, err := s.fetch(ctx, refused.Repo, remote, true)
	if err != nil {
		return "", false, err
	}
	if q != nil {
		defer q.remove()
	}
	u := push.Updates[0]
	if u != refused.Updates[0] {
		return "", false, fmt.Errorf("%w: the branch has moved during the pull", ErrUnreachable)
	}
	refused.objects = history.objects()
	if push.follows, err = refused.FastForwards(u); err == nil {
		err = s.apply(ctx, push, q, out)
	}
	return u.New, err == nil, err
}

// contentError means that a remote sent a pack that is too large, incomplete or holds what the checks refuse.
type contentError struct{ error }

func (e contentError) Unwrap() error { return e.error }

// fetch brings what the repository lacks of the remote's branch into quarantine, which is nil if nothing is new.
func (s *Server) fetch(ctx context.Context, name string, remote Remote, noHistory bool) (Push, *quarantine, error) {
	limits := s.cfg.Limits
	if remote.MaxBytes > 0 {
		limits.PackBytes = min(remote.MaxBytes, limits.TotalBytes)
	}
	limits.ObjectBytes = cmp.Or(remote.MaxFileBytes, limits.ObjectBytes)
	session, want, err := dialBranch(ctx, remote, limits)
	if err != nil {
		return Push{}, nil, err
	}
	defer session.Close()
	repo, err := s.open(name)
	if err != nil {
		return Push{}, nil, err
	}
	have := repo.refs[DefaultBranch]
	update := Update{Ref: DefaultBranch, Old: noZero(have.String()), New: want.String()}
	push := Push{Repo: name, User: "source " + name, Updates: []Update{update}, pulled: true}
	if have == want {
		return push, nil, nil
	}
	request := gitclient.Request{Wants: []plumbing.Hash{want}, NoHistory: noHistory}
	if !have.IsZero() && !noHistory {
		request.Haves, request.Shallow = []plumbing.Hash{have}, shallowCommits(repo.refs)
	}
	pack, err := session.Fetch(ctx, request)
	if err != nil {
		return push, nil, unreachable(err)
	}
	defer func() { _ = pack.Close() }() // only read
	q, err := newQuarantine(filepath.Join(repo.dir, quarantineFolder))
	if err != nil {
		return push, nil, err
	}
	if err = s.fill(ctx, q, pack, limits); err == nil {
		if noHistory && lacksParent(repo, q, want) {
			push.shallow = want
		}
		err = s.newChecker(ctx, repo, push, q).tip(update)
	}
	if err != nil {
		q.remove()
		return push, nil, classify(err)
	}
	return push, q, nil
}

// lacksParent reports whether a commit in quarantine has a parent that the repository does not have.
func lacksParent(repo *repository, q *quarantine, hash plumbing.Hash) bool {
	commit, err := object.GetCommit(q.objects(), hash) // the checker reports a commit that is missing
	return err == nil && slices.ContainsFunc(commit.ParentHashes, func(parent plumbing.Hash) bool {
		return repo.objects.HasEncodedObject(parent) != nil
	})
}

// classify tells a transfer that failed, which says nothing about the history, from content that is refused.
func classify(err error) error {
	if errors.Is(err, errCutPack) || errors.Is(err, errDamagedPack) {
		return unreachable(err)
	}
	if _, ok := errors.AsType[packTooLargeError](err); ok {
		err = remedy.Instead(err, "raise spec.maxBytes of the source, or keep large files out of the repository")
	}
	return contentError{err}
}

func unreachable(err error) error {
	text := "see that the hub reaches the address"
	switch {
	case remedy.Of(err) != "":
		return fmt.Errorf("%w: %w", ErrUnreachable, err)
	case errors.As(err, &x509.UnknownAuthorityError{}):
		text = "if the host has a private CA, put its certificate into the source's secret as ca.crt"
	case errors.Is(err, transport.ErrAuthenticationRequired), errors.Is(err, transport.ErrAuthorizationFailed):
		text = "put a valid login or key into the source's secret"
	case errors.Is(err, transport.ErrRepositoryNotFound):
		text = "correct the address of the source; many hosts say the same when the login is missing"
	}
	return remedy.Wrap(fmt.Errorf("%w: %w", ErrUnreachable, err), "%s", text)
}

// dialBranch opens a session with the remote, and returns the commit of its branch.
func dialBranch(ctx context.Context, remote Remote, limits Limits) (*gitclient.Session, plumbing.Hash, error) {
	branch := "refs/heads/" + cmp.Or(remote.Branch, "main")
	session, err := dial(ctx, remote, limits)
	if err == nil && remote.Commit != "" {
		return session, plumbing.NewHash(remote.Commit), nil
	}
	if err == nil {
		if commit := session.Refs.References[branch]; !commit.IsZero() {
			return session, commit, nil
		}
		session.Close()
	} else if !errors.Is(err, transport.ErrEmptyRemoteRepository) {
		return nil, plumbing.ZeroHash, err
	}
	return nil, plumbing.ZeroHash, remedy.Wrap(fmt.Errorf("%s has no branch %s", redact(remote.URL), branch),
		"correct the branch of the source, or push it there")
}

var scpForm = regexp.MustCompile(`^[\w.-]+@[\w.-]+:.`)

// dial opens a session with the remote. Other ways than https and ssh do not exist: go-git could run programs, or read the hub's own disk.
func dial(ctx context.Context, remote Remote, limits Limits) (*gitclient.Session, error) {
	isSSH := strings.HasPrefix(remote.URL, "ssh://") || scpForm.MatchString(remote.URL)
	if !isSSH && !strings.HasPrefix(remote.URL, "https://") {
		return nil, remedy.Wrap(fmt.Errorf("%q is no address to pull from", redact(remote.URL)),
			"use https://host/path, ssh://user@host/path or user@host:path")
	}
	endpoint, err := transport.NewEndpoint(remote.URL)
	if err != nil {
		return nil, fmt.Errorf("read the address %q: %w", redact(remote.URL), err)
	}
	var session *gitclient.Session
	if isSSH {
		config, invalid := gitclient.SSH{Identity: remote.Identity, KnownHosts: remote.KnownHosts, Handshake: limits.Handshake}.Config(endpoint)
		if invalid != nil {
			return nil, invalid
		}
		session, err = gitclient.OpenSSH(ctx, endpoint, config)
	} else {
		var login transport.AuthMethod
		if remote.Password != "" {
			login = &githttp.BasicAuth{Username: cmp.Or(remote.Username, "atoll"), Password: remote.Password}
		}
		client, invalid := httpClient(remote)
		if invalid != nil {
			return nil, invalid
		}
		session, err = gitclient.OpenHTTP(ctx, boundedClient(client, limits), endpoint, login)
	}
	if err != nil {
		return nil, unreachable(err)
	}
	return session, nil
}

// httpClient returns nil if the default client will do.
func httpClient(remote Remote) (*http.Client, error) {
	if remote.Client != nil || len(remote.CA) == 0 {
		return remote.Client, nil
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(remote.CA) {
		return nil, remedy.Wrap(errors.New("the source's CA holds no PEM certificate"), "correct ca.crt in the source's secret")
	}
	return &http.Client{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSHandshakeTimeout: 30 * time.Second,
		TLSClientConfig:   &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		DisableKeepAlives: true, // nobody would close the idle connections of a transport that serves one pull
	}}, nil
}

// boundedClient follows redirects only to https, and reads no more than a pack may have.
func boundedClient(client *http.Client, limits Limits) *http.Client {
	c := http.Client{}
	if client != nil {
		c = *client
	}
	if c.Transport == nil {
		c.Transport = http.DefaultTransport
	}
	c.Transport = boundedTransport{c.Transport, limits.PackBytes + maxNegotiation}
	c.CheckRedirect = func(r *http.Request, via []*http.Request) error {
		if r.URL.Scheme != "https" || len(via) > 5 {
			return fmt.Errorf("redirected to %s", r.URL.Redacted())
		}
		return nil
	}
	return &c
}

type boundedTransport struct {
	http.RoundTripper
	limit int64
}

func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(r)
	if err == nil {
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(resp.Body, t.limit), resp.Body}
	}
	return resp, err
}

// redact takes a login out of an address that people will read.
func redact(address string) string {
	if scheme, rest, ok := strings.Cut(address, "://"); ok {
		if _, host, login := strings.Cut(rest, "@"); login {
			return scheme + "://" + host
		}
	}
	return address
}
