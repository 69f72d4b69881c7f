// Package sitetoken is the one line that every box of a site is given: who belongs together, how many servers there are, and a secret.
//
// A token looks like atoll1.shop-0421.3.0.<secret>.<check>: version of the form, name of the site, number of servers, hour at which it
// expires (0: never), 128 random bits, and a checksum. A typing error is told from a wrong token by the checksum alone, before
// anything is sent.
//
// The secret itself never leaves the box. What is used on the network are keys derived from it (HKDF-SHA256); all fields of the token go
// into them, so two tokens that differ in anything are two sites that learn nothing of each other.
//
// A token that has expired or closed is renewed by a server of the site: atoll1.shop-0421.3.<expired>.<secret>.<until>.<proof>.<check> is still the same token
// to all boxes, and only servers can make the proof.
//
// Agents are given another form, atoll1.shop-0421.agent.0.<keys>.<check>, which is made from the token and not the other way round: who has it finds the site
// and joins as an agent, and never becomes a server, which is given all keys.
package sitetoken

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
)

const (
	family      = "atoll"
	prefix      = family + "1." // with the version of the form
	secretBytes = 16
	agentBytes  = keyBytes + idBytes // the discovery key and the id of the site
	keyBytes    = 32
	idBytes     = 8
	forAgents   = "agent" // in the place of the number of servers
	proofBytes  = 10
	checkChars  = 8
	maxLen      = 200
	// MaxServers bounds a site: more voters make every write slower and none safer than five.
	MaxServers = 5

	hourForm = "2006010215" // in UTC
	again    = "copy the whole token again, or generate a new one with `atoll token generate --site NAME --servers 3`"
)

var (
	namePattern = regexp.MustCompile(`\A[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?\z`)
	coding      = base32.NewEncoding("abcdefghijkmnpqrstuvwxyz23456789").WithPadding(base32.NoPadding) // no l and o, which look like 1 and 0
)

// ErrDamaged is returned for a token that was not copied whole; ErrExpired by CheckTime.
var (
	ErrDamaged = errors.New("the site token is damaged")
	ErrExpired = errors.New("the site token has expired")
)

// Token is a parsed site token. It prints as "[redacted]" everywhere; Full gives the text.
type Token struct {
	site    string
	servers int // 0 in the form for agents
	expires time.Time
	secret  string
	renewal string // "<until>.<proof>"
}

// Is tells whether a text means to be a site token, so that the errors of Parse are the right ones.
func Is(text string) bool {
	text = strings.TrimSpace(text)
	rest, ok := strings.CutPrefix(text, family)
	return ok && rest != "" && rest[0] >= '0' && rest[0] <= '9' && strings.Count(text, ".") >= 2
}

// Generate makes a new token. expires may be zero for one that does not expire; it is cut to the hour.
func Generate(site string, servers int, expires time.Time) (Token, error) {
	if !namePattern.MatchString(site) {
		return Token{}, remedy.Wrap(fmt.Errorf("%q is not the name of a site", clip(site)), "use up to 40 lower-case letters, digits and dashes, such as shop-0421")
	}
	if err := checkServers(servers); err != nil {
		return Token{}, err
	}
	raw := make([]byte, secretBytes)
	_, _ = rand.Read(raw) // never fails
	t := Token{site: site, servers: servers, secret: closing(raw)}
	if !expires.IsZero() {
		t.expires = expires.UTC().Truncate(time.Hour)
	}
	return t, nil
}

// closing encodes a secret with the mark that Closes reads. 128 bits leave two bits of the last character unused, which
// decoders ignore. So releases that do not know the mark take the token, and derive the same keys from it.
func closing(secret []byte) string {
	const mark = 0b01 << 6
	return coding.EncodeToString(append(slices.Clone(secret), mark))[:coding.EncodedLen(secretBytes)]
}

// Closes tells that a site which is set up admits further servers only with a renewal. Tokens made up to 0.6 do not close.
func (t Token) Closes() bool { return t.servers > 0 && t.secret == closing(t.raw()) }

func checkServers(n int) error {
	switch {
	case n < 1 || n > MaxServers:
		return remedy.Wrap(fmt.Errorf("%d servers: a site has 1 to %d", n, MaxServers), "use 3; further nodes can be agents")
	case n%2 == 0:
		return remedy.Wrap(fmt.Errorf("%d servers live through the loss of no more nodes than %d do", n, n-1), "use %d or %d", n-1, n+1)
	}
	return nil
}

// Parse reads a token. White space around it is ignored. Errors never contain it.
func Parse(text string) (Token, error) {
	text = strings.TrimSpace(text)
	if len(text) > maxLen {
		return Token{}, remedy.Wrap(fmt.Errorf("%w: it is %d characters long", ErrDamaged, len(text)), again)
	}
	if !strings.HasPrefix(text, prefix) {
		if Is(text) {
			return Token{}, remedy.Wrap(errors.New("the site token was made by a newer version of atoll"), "use the same version of atoll on all nodes")
		}
		return Token{}, remedy.Wrap(fmt.Errorf("%w: it does not start with %s", ErrDamaged, prefix), again)
	}
	body, check, _ := cutLast(text, ".")
	parts := strings.Split(strings.TrimPrefix(body, prefix), ".")
	if len(parts) != 4 && len(parts) != 6 {
		return Token{}, remedy.Wrap(fmt.Errorf("%w: a part of it is missing", ErrDamaged), again)
	}
	if checksum(body) != check {
		return Token{}, remedy.Wrap(fmt.Errorf("%w: a character is wrong or missing, for its checksum does not fit", ErrDamaged), again)
	}
	// From here on somebody has made it so: what is wrong is said as it is.
	t := Token{site: parts[0], secret: parts[3]}
	if !namePattern.MatchString(t.site) {
		return Token{}, remedy.Wrap(fmt.Errorf("%w: the name of its site makes no sense", ErrDamaged), again)
	}
	var err error
	size := agentBytes
	if parts[1] != forAgents {
		size = secretBytes
		if t.servers, err = strconv.Atoi(parts[1]); err != nil {
			return Token{}, remedy.Wrap(fmt.Errorf("%w: the number of servers makes no sense", ErrDamaged), again)
		}
		if err := checkServers(t.servers); err != nil {
			return Token{}, err
		}
	}
	if parts[2] != "0" {
		if t.expires, err = time.Parse(hourForm, parts[2]); err != nil {
			return Token{}, remedy.Wrap(fmt.Errorf("%w: the time at which it expires makes no sense", ErrDamaged), again)
		}
	}
	if raw, err := coding.DecodeString(t.secret); err != nil || len(raw) != size {
		return Token{}, remedy.Wrap(fmt.Errorf("%w: its secret does not have %d bytes", ErrDamaged, size), again)
	}
	if len(parts) == 6 {
		t.renewal = parts[4] + "." + parts[5]
		if _, err := renewedUntil(t.renewal); err != nil {
			return Token{}, remedy.Wrap(fmt.Errorf("%w: its renewal makes no sense", ErrDamaged), again)
		}
	}
	return t, nil
}

// cutLast is strings.Cut at the last separator.
func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return s, "", false
}

// checksum is 40 bits over everything before it: one wrong character in a million million passes.
func checksum(body string) string {
	sum := sha256.Sum256([]byte("site token " + body))
	return coding.EncodeToString(sum[:5])[:checkChars]
}

func (t Token) body() string {
	expires := "0"
	if !t.expires.IsZero() {
		expires = t.expires.Format(hourForm)
	}
	servers := forAgents
	if !t.OfAgents() {
		servers = strconv.Itoa(t.servers)
	}
	return prefix + t.site + "." + servers + "." + expires + "." + t.secret
}

// Agents is the form of the token that is for agents.
func (t Token) Agents() Token {
	if t.OfAgents() {
		return t
	}
	id := t.ID()
	t.secret, t.servers = coding.EncodeToString(append(t.DiscoveryKey(), id[:]...)), 0
	return t
}

// OfAgents tells that no server can be started with the token.
func (t Token) OfAgents() bool { return t.servers == 0 }

// Full is the text of the token.
func (t Token) Full() string {
	body := t.body()
	if t.renewal != "" {
		body += "." + t.renewal
	}
	return body + "." + checksum(body)
}

// Original is the token without its renewal: what all boxes of the site have alike.
func (t Token) Original() Token {
	t.renewal = ""
	return t
}

// Site is the name of the site.
func (t Token) Site() string { return t.site }

// Servers is the number of servers that form the site.
func (t Token) Servers() int { return t.servers }

// Expires is when the token ends; zero for never.
func (t Token) Expires() time.Time { return t.expires }

// Shared tells that the sites of many shops have this token: a hub makes it for a group, without the name of a site, and lets it expire. One that never does looks
// like that of a site that nobody has named.
func (t Token) Shared() bool { return t.site == "site" && !t.expires.IsZero() }

// IsZero tells that there is no token.
func (t Token) IsZero() bool { return t.secret == "" }

// CheckTime tells whether a new site may be formed with the token. A renewal does not count: without a server nobody can tell who made it.
func (t Token) CheckTime(now time.Time) error {
	if t.expires.IsZero() || now.Before(t.expires) {
		return nil
	}
	return remedy.Wrap(expired(t.expires, "this node", now), "check the clock with `date`; if it is right, make a new token with `atoll token generate`")
}

func expired(end time.Time, whose string, now time.Time) error {
	return fmt.Errorf("%w: it was good until %s, and by the clock of %s it is %s", ErrExpired, end.Format(time.RFC3339), whose, now.UTC().Format(time.RFC3339))
}

// Renew makes the token good until a time, rounded up to the hour, for joining the site whose servers have the key.
func (t Token) Renew(until time.Time, key []byte) Token {
	text := until.UTC().Add(time.Hour - 1).Truncate(time.Hour).Format(hourForm)
	t.renewal = text + "." + t.renewalProof(text, key)
	return t
}

func (t Token) renewalProof(until string, key []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("renewal " + t.body() + " " + until))
	return coding.EncodeToString(mac.Sum(nil)[:proofBytes])
}

func renewedUntil(renewal string) (time.Time, error) {
	until, proof, _ := strings.Cut(renewal, ".")
	if raw, err := coding.DecodeString(proof); err != nil || len(raw) != proofBytes {
		return time.Time{}, ErrDamaged
	}
	return time.Parse(hourForm, until)
}

// Renewal is what a box that joins shows to a server; empty for a token that was never renewed.
func (t Token) Renewal() string { return t.renewal }

// Admits tells a server of the site, which has this token and the key, whether to take in a box with the same token and a renewal.
func (t Token) Admits(now time.Time, renewal string, key []byte) error {
	if t.expires.IsZero() || now.Before(t.expires) {
		return nil
	}
	good := t.expires
	if until, ok := t.renewed(renewal, key); ok {
		good = until
	}
	if now.Before(good) {
		return nil
	}
	return remedy.Wrap(expired(good, "the server", now), "run `sudo atoll token site` on a server of the site, and give this node the token that it prints")
}

// AdmitsRenewed is Admits for a site that takes nobody in with the token as it was made, however long that is good.
func (t Token) AdmitsRenewed(now time.Time, renewal string, key []byte) error {
	good, ok := t.renewed(renewal, key)
	switch {
	case !ok:
		return fmt.Errorf("%w: the tokens of the site were rotated since it was made", ErrExpired)
	case !now.Before(good):
		return expired(good, "the server", now)
	}
	return nil
}

// renewed tells until when a renewal is good, if it was made with the key.
func (t Token) renewed(renewal string, key []byte) (until time.Time, ok bool) {
	text, proof, _ := strings.Cut(renewal, ".")
	until, err := renewedUntil(renewal)
	return until, err == nil && hmac.Equal([]byte(proof), []byte(t.renewalProof(text, key)))
}

// Purposes of derived keys. Changing a word changes the protocol.
const (
	forDiscovery = "discovery"
	forForming   = "forming"
	forSiteID    = "site id"
)

// DiscoveryKey encrypts what boxes shout on the LAN: 32 bytes, the same in both forms.
func (t Token) DiscoveryKey() []byte {
	if t.OfAgents() {
		return t.raw()[:keyBytes]
	}
	return t.derive(forDiscovery, keyBytes)
}

// FormingKey proves to another box that this one has the token: 32 bytes. That of the form for agents is another one.
func (t Token) FormingKey() []byte { return t.derive(forForming, keyBytes) }

// ID tells sites apart on a LAN, the same in both forms. It says nothing about the token.
func (t Token) ID() [idBytes]byte {
	if t.OfAgents() {
		return [idBytes]byte(t.raw()[keyBytes:])
	}
	return [idBytes]byte(t.derive(forSiteID, idBytes))
}

func (t Token) raw() []byte {
	raw, _ := coding.DecodeString(t.secret) // checked by Parse
	return raw
}

func (t Token) derive(purpose string, size int) []byte {
	key, err := hkdf.Key(sha256.New, t.raw(), []byte(t.body()), "atoll site 1: "+purpose, size)
	if err != nil {
		panic("derive a key: " + err.Error()) // only for sizes beyond what HKDF gives
	}
	return key
}

const redacted = "[redacted]"

// String hides the token.
func (t Token) String() string { return redacted }

// GoString hides the token.
func (t Token) GoString() string { return redacted }

// LogValue hides the token.
func (t Token) LogValue() slog.Value { return slog.StringValue(redacted) }

// MarshalText hides the token.
func (t Token) MarshalText() ([]byte, error) { return []byte(redacted), nil }

func clip(s string) string {
	if len(s) > 60 {
		return s[:60] + "..."
	}
	return s
}
