package proxy

import (
	"crypto/rand"
	"crypto/sha256"
	"net/http"
	"sync"

	"github.com/atollhq/atoll/pkg/ingress/htpasswd"
)

// maxRemembered bounds the passwords that need no hashing.
const maxRemembered = 4096

// passwords verifies one password at a time, so that wrong ones cannot take more than one core from the shop's apps.
// Browsers send the password with every request, so right ones are remembered.
type passwords struct {
	turn    chan struct{}
	waiting clientCount
	salt    string

	mu    sync.Mutex
	right map[[sha256.Size]byte]bool // covers the hash too, so a changed password is forgotten at once
}

func newPasswords() *passwords {
	return &passwords{turn: make(chan struct{}, 1), salt: rand.Text(), right: map[[sha256.Size]byte]bool{}}
}

func (p *passwords) remembered(key [sha256.Size]byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.right[key]
}

func (p *passwords) remember(key [sha256.Size]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.right) >= maxRemembered {
		clear(p.right)
	}
	p.right[key] = true
}

// checkPassword returns zero, or the status with which to refuse the request.
func (x *exchange) checkPassword() (refusal int) {
	name, password, ok := x.request.BasicAuth()
	if !ok {
		return http.StatusUnauthorized
	}
	p, users := x.proxy.passwords, x.router.users[x.rule.Auth.Basic.Users]
	hash, known := users[name]
	if known {
		x.user = name // an unknown name is not logged, because it may be a password in the wrong field
	} else {
		for _, hash = range users { // the time of the answer must not tell which names exist
			break
		}
	}
	key := sha256.Sum256([]byte(p.salt + hash + ":" + password))
	if known && p.remembered(key) {
		return 0
	}
	limit := x.proxy.Limits.PasswordChecks
	if !p.waiting.admit(x.origin.client, Limits{Connections: limit, ConnectionsPerClient: limit / 4}) {
		x.proxy.log.Warn("too many passwords wait to be checked", "rule", x.rule.Name, "client", x.origin.client)
		return http.StatusServiceUnavailable
	}
	defer p.waiting.release(x.origin.client)
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-x.request.Context().Done():
		return http.StatusServiceUnavailable
	}
	if (known && p.remembered(key)) || (htpasswd.Verify(hash, password) && known) {
		p.remember(key)
		return 0
	}
	x.proxy.log.Warn("wrong user name or password", "rule", x.rule.Name, "client", x.origin.client, "user", x.user)
	return http.StatusUnauthorized
}
