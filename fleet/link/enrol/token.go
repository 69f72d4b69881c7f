package enrol

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/remedy"
)

// Token lets sites in. Its secret is not in it.
type Token struct {
	ID      string            `json:"id"`
	Hash    string            `json:"hash"` // of the secret
	Site    string            `json:"site,omitempty"`
	Labels  map[string]string `json:"labels,omitempty"` // of the sites that come with it
	MaxUses int               `json:"maxUses"`
	Uses    []Use             `json:"uses,omitempty"`
	Expires time.Time         `json:"expires,omitzero"`
	Created time.Time         `json:"created"`
	By      string            `json:"by,omitempty"`
	Note    string            `json:"note,omitempty"`
	// Ended is when a site that had come with the token was revoked, EndedBy its name: a token of a group is on all boxes that came with it.
	Ended   time.Time `json:"ended,omitzero"`
	EndedBy string    `json:"endedBy,omitempty"`
	// Replaces lets new nodes take the place of the key that the site had when the token was made. A restore uses this
	// instead of revoking that key beforehand, so a site that was taken for dead by mistake is not locked out.
	Replaces bool `json:"replaces,omitempty"`
	// HubKeys is the hub's KeyChange.Mark when the token was made.
	HubKeys string `json:"hubKeys,omitempty"`
}

// Nameless is what a site calls itself when nobody has named it: its boxes were given the same line as those of hundreds of others.
const Nameless = "site"

// errEnded is about the token of a group that has ended: whoever shows it may wait for a person.
var errEnded = errors.New("the token has ended")

// Use is one key that came with a token.
type Use struct {
	Key  string    `json:"key"`
	Site string    `json:"site"`
	At   time.Time `json:"at"`
}

// TokenSpec is what a person asks for.
type TokenSpec struct {
	Site    string // empty: for a group
	Labels  map[string]string
	Uses    int       // 1 when zero
	Expires time.Time // never when zero
	By      string
	Note    string
	// Text, when set, is the token itself: FromSiteToken made it of the one with which the boxes of the site find each other, so that they need
	// no other.
	Text string
	// Roots are the authorities of the hub, PEM; their hash goes into the token, so that a site knows the hub without having its file.
	Roots []byte
	// Replaces is Token.Replaces.
	Replaces bool
}

const (
	tokenPrefix = "atollhub1."
	maxToken    = 300
	maxUses     = 1000
)

// NewToken makes a token and the text for the site.
func NewToken(spec TokenSpec, now time.Time) (Token, string, error) {
	if spec.Site != "" && !wire.ValidName(spec.Site) {
		return Token{}, "", remedy.Wrap(fmt.Errorf("%q is not the name of a site", spec.Site), "use lower-case letters, digits and dashes, such as store-0421")
	}
	if spec.Uses == 0 {
		spec.Uses = 1
	}
	if spec.Uses < 0 || spec.Site != "" && spec.Uses != 1 {
		return Token{}, "", remedy.Wrap(fmt.Errorf("a token with %d uses", spec.Uses), "give one use for a single site, or leave out the site for a group")
	}
	if spec.Uses > maxUses { // the list of them is kept with the token
		return Token{}, "", remedy.Wrap(fmt.Errorf("a token with %d uses", spec.Uses), "make several with at most %d uses each", maxUses)
	}
	id, secret, text := "", "", spec.Text
	if text != "" {
		var err error
		if id, secret, _, err = ParseToken(text); err != nil {
			return Token{}, "", err
		}
	} else {
		raw := make([]byte, 5+20)
		_, _ = rand.Read(raw)
		id, secret = coding.EncodeToString(raw[:5]), coding.EncodeToString(raw[5:])
		text = tokenPrefix + id + "." + secret
		if len(spec.Roots) > 0 {
			text += "." + Pin(spec.Roots)
		}
	}
	return Token{
		ID: id, Hash: hashSecret(secret), Site: spec.Site, Labels: spec.Labels, MaxUses: spec.Uses, Expires: spec.Expires, Created: now.UTC(),
		By: spec.By, Note: spec.Note, Replaces: spec.Replaces,
	}, text, nil
}

// siteTokenPrefix repeats what config.IsSiteToken looks for, because that package would pull in the CLI's dependencies.
const siteTokenPrefix = "atoll1."

// FromSiteToken makes the token that the hub is shown of the one with which the boxes of a site find each other, which itself never leaves them.
func FromSiteToken(text string) string {
	text = strings.TrimSpace(text)
	id := sha256.Sum256([]byte("atoll hub token id 1\n" + text))
	secret := sha256.Sum256([]byte("atoll hub token secret 1\n" + text))
	return tokenPrefix + coding.EncodeToString(id[:5]) + "." + coding.EncodeToString(secret[:20])
}

// ParseToken takes the text of a token apart. pin is empty when it does not name the hub's authorities.
func ParseToken(text string) (id, secret, pin string, err error) {
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, siteTokenPrefix) {
		return "", "", "", remedy.Wrap(fmt.Errorf("%w: it is a site token", ErrToken),
			"pass it as --token, or make a hub token with `atoll fleet token create`")
	}
	rest, ok := strings.CutPrefix(text, tokenPrefix)
	parts := strings.Split(rest, ".")
	if !ok || len(text) > maxToken || len(parts) < 2 || len(parts) > 3 || len(parts[0]) != 8 || len(parts[1]) != 32 {
		return "", "", "", remedy.Wrap(fmt.Errorf("%w: it was not copied whole", ErrToken), "copy the whole line again from where it was made, or make one with `atoll fleet site add`")
	}
	if len(parts) == 3 {
		pin = parts[2]
	}
	return parts[0], parts[1], pin, nil
}

// Pin is the hash of authorities as tokens carry it.
func Pin(roots []byte) string {
	sum := sha256.Sum256([]byte(strings.TrimSpace(string(roots))))
	return hex.EncodeToString(sum[:16])
}

func hashSecret(secret string) string {
	sum := sha256.Sum256([]byte("atoll hub token 1\n" + secret))
	return hex.EncodeToString(sum[:])
}

// admit decides whether a key may use a token for a site of that name, and books the use. It is pure but for t.
func (t *Token) admit(secret, key, wish string, now time.Time) (site string, err error) {
	if subtle.ConstantTimeCompare([]byte(t.Hash), []byte(hashSecret(secret))) != 1 {
		return "", ErrToken
	}
	if !t.Ended.IsZero() {
		return "", errEnded
	}
	for _, u := range t.Uses { // the answer was lost
		if u.Key == key {
			return u.Site, nil
		}
	}
	if !t.Expires.IsZero() && now.After(t.Expires) {
		return "", remedy.Wrap(fmt.Errorf("%w: it expired on %s", ErrToken, t.Expires.UTC().Format(time.DateTime)), "make a new one with `atoll fleet site add` or `atoll fleet token create`")
	}
	if len(t.Uses) >= t.MaxUses {
		last := t.Uses[len(t.Uses)-1]
		return "", remedy.Wrap(fmt.Errorf("%w: it was used before, last for %s on %s", ErrToken, last.Site, last.At.UTC().Format(time.DateTime)),
			"if that was not this shop, revoke the site with `atoll fleet site revoke %s`; make a new token", last.Site)
	}
	if site = t.siteOf(key, wish); !wire.ValidName(site) {
		return "", remedy.Wrap(fmt.Errorf("%q is not the name of a site", wire.OneLine(site)), "name the site with --hub-site")
	}
	t.Uses = append(t.Uses, Use{Key: key, Site: site, At: now.UTC()})
	return site, nil
}

// siteOf names the site with a key. One that has no name is called after its group and the code of its key, like south-7k2m-9xqd, which no other
// site of thousands has.
func (t *Token) siteOf(key, wish string) string {
	if t.Site != "" {
		return t.Site
	}
	if wish != "" && wish != Nameless {
		return wish
	}
	if name := strings.ToLower(t.Labels["group"]) + "-" + CodeOf(key); wire.ValidName(name) {
		return name
	}
	return Nameless + "-" + CodeOf(key)
}
