package onboard

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/atollhq/atoll/internal/contract/spare"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/stream"
)

// Site answers the hub's requests for a spare's grant, and passes all other requests to Next.
type Site struct {
	Reach string // this server's hub-reach
	Flags map[string]string
	Token func(validFor time.Duration) (string, error)
	Audit func(event string, facts ...any)
	Next  http.Handler
}

func (s Site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != spare.SitePath {
		s.Next.ServeHTTP(w, r)
		return
	}
	var request spare.Request
	if err := json.Unmarshal([]byte(r.Header.Get(spare.Header)), &request); err != nil {
		stream.Refuse(w, http.StatusBadRequest, fmt.Errorf("read the request: %w", err))
		return
	}
	sealed, err := s.grant(request)
	if err != nil {
		s.Audit("spare.refused", "user", request.User, "node", request.Node, "why", err.Error())
		stream.Refuse(w, http.StatusForbidden, err)
		return
	}
	conn, err := stream.Accept(w, r)
	if err != nil {
		return
	}
	s.Audit("spare.approve", "user", request.User, "node", request.Node, "key", request.Recipient)
	if _, err := conn.Write(sealed); err != nil {
		conn.Abort(err)
		return
	}
	_ = conn.Close() // the hub reports a broken stream to the operator
}

func (s Site) grant(r spare.Request) ([]byte, error) {
	if s.Reach != "admin" {
		return nil, remedy.Wrap(fmt.Errorf("the site's hub-reach is %s, and the token gives full control", s.Reach),
			"run `atoll token site` on one of the site's servers, and pass the output with --site-token-file")
	}
	token, err := s.Token(2 * spare.ApprovalLifetime)
	if err != nil {
		return nil, err
	}
	return spare.Grant{Site: r.Site, Node: r.Node, Token: token, Flags: s.Flags}.Seal(r.Recipient)
}
