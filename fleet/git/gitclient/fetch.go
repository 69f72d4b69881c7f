// Package gitclient fetches packs from Git servers over HTTP and SSH, without a git binary.
//
// go-git encodes the protocol. This package adds what go-git's transports lack: the capabilities that Azure DevOps
// requires, a deadline for the SSH handshake, and host key algorithms that follow known_hosts.
package gitclient

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/sideband"
	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"
)

// Session is a connection to a repository that has listed its refs. It serves one Fetch, and must be closed.
type Session struct {
	Refs *packp.AdvRefs

	send  func(context.Context, *packp.UploadPackRequest) (*packp.UploadPackResponse, error)
	close func()
}

// Close releases the connection.
func (s *Session) Close() { s.close() }

// OpenHTTP lists the refs of a repository over HTTP or HTTPS. login may be nil. Errors: those of go-git's transport.
func OpenHTTP(ctx context.Context, client *http.Client, endpoint *transport.Endpoint, login transport.AuthMethod) (*Session, error) {
	session, err := githttp.NewClient(client).NewUploadPackSession(endpoint, login)
	if err != nil {
		return nil, err
	}
	refs, err := session.AdvertisedReferencesContext(ctx)
	if err != nil {
		return nil, err
	}
	// go-git removes this capability from what the server advertised, and Azure DevOps refuses requests without it.
	// Every smart HTTP server has it, because git itself cannot fetch over HTTP otherwise.
	if err := refs.Capabilities.Set(capability.MultiACKDetailed); err != nil {
		return nil, err
	}
	return &Session{Refs: refs, send: session.UploadPack, close: func() {}}, nil
}

// Request says which objects a pack is to hold.
type Request struct {
	Wants []plumbing.Hash
	// Haves are commits that the client has, with their history back to the Shallow commits.
	Haves, Shallow []plumbing.Hash
	// NoHistory asks for the wanted commits alone. A server without shallow fetches sends the history anyway.
	NoHistory bool
}

// Fetch returns a self-contained pack. The whole request is sent at once, so there is no negotiation.
func (s *Session) Fetch(ctx context.Context, r Request) (io.ReadCloser, error) {
	request := packp.NewUploadPackRequestFromCapabilities(s.Refs.Capabilities)
	request.Capabilities.Delete(capability.ThinPack)
	request.Wants = r.Wants
	canCut := s.Refs.Capabilities.Supports(capability.Shallow)
	if canCut || len(r.Shallow) == 0 { // otherwise the server would take the missing history for present
		request.Haves, request.Shallows = r.Haves, r.Shallow
	}
	if canCut && r.NoHistory {
		request.Depth = packp.DepthCommits(1)
	}
	for _, c := range []capability.Capability{capability.Shallow, capability.NoProgress} {
		if !s.Refs.Capabilities.Supports(c) {
			continue
		}
		if err := request.Capabilities.Set(c); err != nil {
			return nil, err
		}
	}
	response, err := s.send(ctx, request)
	if unexpected, ok := errors.AsType[*plumbing.UnexpectedError](err); ok {
		err = unexpected.Err
	}
	if err != nil {
		return nil, err
	}
	var pack io.Reader = response
	if request.Capabilities.Supports(capability.Sideband64k) || request.Capabilities.Supports(capability.Sideband) {
		pack = sideband.NewDemuxer(sideband.Sideband64k, response)
	}
	return struct {
		io.Reader
		io.Closer
	}{pack, response}, nil
}
