package sitetoken_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

func generate(t testing.TB, expires time.Time) sitetoken.Token {
	t.Helper()
	tok, err := sitetoken.Generate("shop-0421", 3, expires)
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

func TestRoundTrip(t *testing.T) {
	for _, expires := range []time.Time{{}, time.Date(2030, 5, 6, 7, 8, 9, 0, time.UTC)} {
		tok := generate(t, expires)
		got, err := sitetoken.Parse(" " + tok.Full() + "\n")
		if err != nil {
			t.Fatal(err)
		}
		if got != tok || got.Site() != "shop-0421" || got.Servers() != 3 || !sitetoken.Is(tok.Full()) {
			t.Errorf("%s came back as %s", tok.Full(), got.Full())
		}
		if !expires.IsZero() && !got.Expires().Equal(expires.Truncate(time.Hour)) {
			t.Errorf("expires %v", got.Expires())
		}
	}
}

// Each single wrong, missing or doubled character is found, and neither error nor remedy shows the secret.
func TestTypingErrors(t *testing.T) {
	tok := generate(t, time.Time{})
	full := tok.Full()
	secret := strings.Split(full, ".")[4]
	for i := range full {
		for _, changed := range []string{full[:i] + full[i+1:], full[:i] + "q" + full[i+1:], full[:i] + full[i:i+1] + full[i:]} {
			if changed == full {
				continue
			}
			_, err := sitetoken.Parse(changed)
			if err == nil {
				t.Fatalf("%q was taken for %q", changed, full)
			}
			if text := err.Error() + remedy.Of(err); remedy.Of(err) == "" || strings.Contains(text, secret[:8]) {
				t.Errorf("%q: error %q", changed, text)
			}
		}
	}
}

func TestRefused(t *testing.T) {
	for _, row := range []struct{ name, text, want string }{
		{"newer form", "atoll2.shop.3.0.x.y", "newer version"},
		{"short", "atoll1.shop.3", "missing"},
		{"other word", "hello", "does not start with"},
		{"long", "atoll1." + strings.Repeat("a", 300), "characters long"},
	} {
		if _, err := sitetoken.Parse(row.text); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
	for _, row := range []struct {
		site    string
		servers int
	}{{"Shop", 3}, {"", 3}, {"a b", 3}, {strings.Repeat("a", 41), 3}, {"shop", 0}, {"shop", 2}, {"shop", 7}} {
		if _, err := sitetoken.Generate(row.site, row.servers, time.Time{}); err == nil || remedy.Of(err) == "" {
			t.Errorf("%q with %d servers: %v", row.site, row.servers, err)
		}
	}
}

func TestExpiry(t *testing.T) {
	end := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	tok := generate(t, end)
	if err := tok.CheckTime(end.Add(-time.Second)); err != nil {
		t.Error(err)
	}
	if err := tok.CheckTime(end.Add(time.Second)); !errors.Is(err, sitetoken.ErrExpired) {
		t.Errorf("%v", err)
	}
	if err := generate(t, time.Time{}).CheckTime(end.Add(1 << 60)); err != nil {
		t.Error(err)
	}
}

// A server renews a token: it stays the same to all boxes, and nobody else can do that.
func TestRenewal(t *testing.T) {
	end := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	tok, key := generate(t, end), []byte("of the servers")
	later := end.Add(48 * time.Hour)
	renewed, err := sitetoken.Parse(tok.Renew(later.Add(30*time.Minute), key).Full())
	if err != nil {
		t.Fatal(err)
	}
	if renewed.Original() != tok || renewed.ID() != tok.ID() || string(renewed.FormingKey()) != string(tok.FormingKey()) {
		t.Error("it is another token now")
	}
	if err := renewed.CheckTime(later); !errors.Is(err, sitetoken.ErrExpired) {
		t.Errorf("a new site is formed with it: %v", err)
	}
	other := generate(t, end)
	for _, row := range []struct {
		name, renewal string
		now           time.Time
		good          bool
	}{
		{"before it expires", "", end.Add(-time.Second), true},
		{"afterwards", "", end, false},
		{"renewed", renewed.Renewal(), later, true},
		{"renewed, to the hour", renewed.Renewal(), later.Add(59 * time.Minute), true},
		{"renewed, and that has expired", renewed.Renewal(), later.Add(61 * time.Minute), false},
		{"renewed by somebody without the key", tok.Renew(later, []byte("guessed")).Renewal(), end, false},
		{"another token was renewed", other.Renew(later, key).Renewal(), end, false},
		{"a later time was written into it", strings.Replace(renewed.Renewal(), "2030", "2031", 1), later.Add(61 * time.Minute), false},
		{"nonsense", "x.y.z", end, false},
	} {
		err := tok.Admits(row.now, row.renewal, key)
		if (err == nil) != row.good || !row.good && (!errors.Is(err, sitetoken.ErrExpired) || !strings.Contains(remedy.Of(err), "atoll token site")) {
			t.Errorf("%s: %v", row.name, err)
		}
	}
	if err := generate(t, time.Time{}).Admits(end, "", key); err != nil {
		t.Errorf("one that does not expire: %v", err)
	}
}

// Keys differ by purpose and by every field of the token.
func TestKeys(t *testing.T) {
	tok := generate(t, time.Time{})
	same, err := sitetoken.Parse(tok.Full())
	if err != nil {
		t.Fatal(err)
	}
	id := tok.ID()
	keys := [][]byte{tok.DiscoveryKey(), tok.FormingKey(), id[:]}
	id = same.ID()
	for i, again := range [][]byte{same.DiscoveryKey(), same.FormingKey(), id[:]} {
		if !bytes.Equal(keys[i], again) {
			t.Errorf("key %d changes", i)
		}
		for j := range i {
			if bytes.HasPrefix(keys[i], keys[j]) || bytes.HasPrefix(keys[j], keys[i]) {
				t.Errorf("keys %d and %d are alike", i, j)
			}
		}
	}
	if other := generate(t, time.Time{}); other.ID() == tok.ID() {
		t.Error("two sites have the same id")
	}
	if text := fmt.Sprintf("%v %s %#v %+v", tok, tok, tok, struct{ T sitetoken.Token }{tok}); strings.Contains(text, strings.Split(tok.Full(), ".")[4]) {
		t.Errorf("printed: %s", text)
	}
}

// The form for agents finds the same site, and neither forms one nor passes for its token.
func TestTheFormForAgents(t *testing.T) {
	end := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	tok, key := generate(t, end), []byte("of the servers")
	agents, err := sitetoken.Parse(tok.Renew(end.Add(time.Hour), key).Agents().Full())
	if err != nil {
		t.Fatal(err)
	}
	if !agents.OfAgents() || tok.OfAgents() || agents.Original() != tok.Agents() || agents.Agents() != agents {
		t.Errorf("%s of %s", agents.Full(), tok.Full())
	}
	if agents.ID() != tok.ID() || !bytes.Equal(agents.DiscoveryKey(), tok.DiscoveryKey()) {
		t.Error("an agent does not hear its site")
	}
	if bytes.Equal(agents.FormingKey(), tok.FormingKey()) || strings.Contains(agents.Full(), strings.Split(tok.Full(), ".")[4]) {
		t.Error("an agent has what only servers may have")
	}
	if err := tok.Admits(end, agents.Renewal(), key); err != nil {
		t.Errorf("renewed: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(generate(f, time.Time{}).Agents().Full())
	f.Add("atoll1.shop.3.0.aaaa.bbbb")
	f.Add(generate(f, time.Now()).Renew(time.Now(), nil).Full())
	f.Fuzz(func(t *testing.T, text string) {
		tok, err := sitetoken.Parse(text)
		if err == nil && tok.Full() != strings.TrimSpace(text) {
			t.Errorf("%q is read as %q", text, tok.Full())
		}
	})
}
