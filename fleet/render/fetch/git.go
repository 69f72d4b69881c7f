package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/transport"

	"github.com/atollhq/atoll/fleet/git/gitclient"
	"github.com/atollhq/atoll/fleet/render/lockfile"
	"github.com/atollhq/atoll/internal/remedy"
)

// withGit opens a session with a repository and lists its refs. Of go-git's transports only HTTP and SSH are
// reachable: the others run programs or read the local disk.
func (f *Fetcher) withGit(ctx context.Context, address string, use func(*gitclient.Session) error) error {
	endpoint, err := transport.NewEndpoint(address)
	if err != nil || endpoint.Password != "" {
		return errors.New("the address is not that of a Git repository, or contains a password")
	}
	var session *gitclient.Session
	switch endpoint.Protocol {
	case "https", "http":
		client := f.Client()
		client.Transport = gitTransport{f, client.Transport}
		session, err = gitclient.OpenHTTP(ctx, client, endpoint, nil)
	case "ssh":
		session, err = f.dialSSH(ctx, endpoint)
	default:
		err = remedy.Wrap(fmt.Errorf("%s:// is not supported", endpoint.Protocol), "use https:// or ssh://")
	}
	if err == nil {
		defer session.Close()
		err = use(session)
	}
	if unexpected, ok := errors.AsType[*plumbing.UnexpectedError](err); ok {
		err = unexpected.Err
	}
	return withoutURL(err)
}

func (f *Fetcher) dialSSH(ctx context.Context, endpoint *transport.Endpoint) (*gitclient.Session, error) {
	name := endpoint.Host
	if endpoint.Port != 0 && endpoint.Port != 22 {
		name = net.JoinHostPort(strings.Trim(name, "[]"), strconv.Itoa(endpoint.Port))
	}
	host, err := f.host(ctx, name)
	if err != nil {
		return nil, err
	}
	try := fmt.Sprintf("use https://, or add an SSH key and the known host keys for host %s %s", name, f.cfg.HostsHint)
	login := gitclient.SSH{Identity: host.Identity, KnownHosts: host.KnownHosts, Agent: len(host.Identity) == 0}
	if login.Agent && !f.cfg.SSHAgent {
		return nil, remedy.Wrap(fmt.Errorf("there is no SSH key for %s", name), "%s", try)
	}
	config, err := login.Config(endpoint)
	if err != nil {
		return nil, remedy.Wrap(err, "%s", try)
	}
	session, err := gitclient.OpenSSH(ctx, endpoint, config)
	if err != nil && remedy.Of(err) == "" && !errors.Is(err, transport.ErrRepositoryNotFound) {
		err = remedy.Wrap(err, "%s", try)
	}
	return session, err
}

// gitTransport lets only answers of a Git server reach go-git, whose errors quote what they could not parse.
type gitTransport struct {
	fetcher *Fetcher
	next    http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t gitTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	switch {
	case response.StatusCode >= http.StatusBadRequest:
		err = t.fetcher.statusError(r.URL.Host, response.StatusCode)
	case response.StatusCode >= http.StatusMultipleChoices && response.Header.Get("Location") != "":
	case !strings.HasPrefix(response.Header.Get("Content-Type"), "application/x-git-upload-pack-"):
		err = fmt.Errorf("%s does not answer as a Git server at that address", r.URL.Host)
	}
	if err != nil {
		_ = response.Body.Close() // not read
		return nil, err
	}
	limit := int64(maxPackBytes + 1<<20)
	if r.Method == http.MethodGet {
		limit = 64 << 20 // the list of refs, which go-git holds in memory
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(response.Body, limit), response.Body}
	return response, nil
}

// resolveRef returns the commit that a ref points to, trying names in Git's own order.
func (f *Fetcher) resolveRef(ctx context.Context, ref lockfile.GitRef) (commit string, err error) {
	if lockfile.IsCommit(ref.Ref) {
		return ref.Ref, nil
	}
	err = f.withGit(ctx, ref.Repository, func(session *gitclient.Session) error {
		refs := session.Refs
		if ref.Ref == "HEAD" && refs.Head != nil {
			commit = refs.Head.String()
			return nil
		}
		for _, prefix := range []string{"", "refs/", "refs/tags/", "refs/heads/"} {
			for _, known := range []map[string]plumbing.Hash{refs.Peeled, refs.References} {
				if hash, ok := known[prefix+ref.Ref]; ok {
					commit = hash.String()
					return nil
				}
			}
		}
		return remedy.Wrap(errors.New("the repository has no such branch or tag"), "set ?ref= to a branch, a tag or a full commit hash")
	})
	return commit, err
}

// errShallowRefused means that the server did not send a single commit. It may still send its whole history.
var errShallowRefused = errors.New("the server refused to send the commit")

// downloadCommit returns the files of a commit as a snapshot.
func (f *Fetcher) downloadCommit(ctx context.Context, repository, commit string) ([]byte, error) {
	data, err := f.downloadPack(ctx, repository, plumbing.NewHash(commit), true)
	if errors.Is(err, errShallowRefused) {
		return f.downloadPack(ctx, repository, plumbing.NewHash(commit), false)
	}
	return data, err
}

func (f *Fetcher) downloadPack(ctx context.Context, repository string, commit plumbing.Hash, shallow bool) (data []byte, err error) {
	err = f.withGit(ctx, repository, func(session *gitclient.Session) error {
		pack, err := session.Fetch(ctx, packRequest(session.Refs, commit, shallow))
		if err != nil && shallow {
			return errShallowRefused
		} else if err != nil {
			return err
		}
		defer func() { _ = pack.Close() }() // only read
		data, err = f.snapshotOfPack(ctx, pack, commit)
		return err
	})
	return data, err
}

// packRequest asks for one commit without its history, or else for all branches and tags.
func packRequest(refs *packp.AdvRefs, commit plumbing.Hash, shallow bool) gitclient.Request {
	request := gitclient.Request{NoHistory: shallow}
	if !shallow {
		for name, hash := range refs.References {
			if strings.HasPrefix(name, "refs/heads/") || strings.HasPrefix(name, "refs/tags/") {
				request.Wants = append(request.Wants, hash)
			}
		}
		plumbing.HashesSort(request.Wants)
		request.Wants = slices.Compact(request.Wants)
		return request
	}
	request.Wants = []plumbing.Hash{commit}
	for name, peeled := range refs.Peeled {
		if peeled == commit { // every server sends what it advertises, which for an annotated tag is the tag object
			request.Wants[0] = refs.References[name]
		}
	}
	return request
}
