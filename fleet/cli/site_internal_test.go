package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
)

// The line of a group works for blank boxes: one token by which those on one LAN find each other, and of which they make the hub's.
func TestTokenOfAGroupForBlankBoxes(t *testing.T) {
	ends := time.Now().Add(72 * time.Hour)
	request := hubapi.NewToken{Labels: map[string]string{"group": "south"}, Uses: 500, Expires: ends}
	text, err := newSiteToken(&request, 3)
	if err != nil {
		t.Fatal(err)
	}
	boxes, err := sitetoken.Parse(text)
	if err != nil || boxes.Servers() != 3 || boxes.Site() != enrol.Nameless || !boxes.Shared() {
		t.Errorf("%d servers of %q, %v", boxes.Servers(), boxes.Site(), err)
	}
	if boxes.Expires().Before(ends) || !boxes.Expires().Equal(request.Expires) {
		t.Errorf("good until %s for the boxes and until %s for the hub, asked for %s", boxes.Expires(), request.Expires, ends)
	}
	if request.Text != enrol.FromSiteToken(text) {
		t.Error("the hub does not know the token that the boxes show")
	}
	made := addedSite{MadeToken: hubapi.MadeToken{Token: enrol.Token{Labels: request.Labels}, Text: request.Text, URL: "https://hub.example"}, SiteToken: text}
	var out, people bytes.Buffer
	if err := printToken(&out, &people, made); err != nil || out.String() != text+"\n" {
		t.Errorf("printed %q, %v", out.String(), err)
	}
	if !strings.Contains(people.String(), "{ echo export ATOLL_TOKEN="+text+"; curl -fsSL --cacert hub-ca.crt https://hub.example/install.sh; } | sudo sh -") || !strings.Contains(people.String(), "south-") {
		t.Errorf("the line:\n%s", people.String())
	}
	if text, err := newSiteToken(&hubapi.NewToken{Site: "a.long.name"}, 0); text != "" || err != nil {
		t.Errorf("boxes that have a token got another: %v", err)
	}
	if _, err := newSiteToken(&hubapi.NewToken{Site: "a.long.name"}, 1); err != nil {
		t.Error(err)
	}
}

func TestTypedVariables(t *testing.T) {
	for _, row := range []struct {
		text string
		want any
	}{
		{"4", int64(4)}, {"-4", int64(-4)}, {"0421", "0421"}, {`"4"`, "4"}, {"true", true}, {"True", "True"}, {"Main St", "Main St"},
		{"", ""}, {"1.5", "1.5"}, {"1e3", "1e3"}, {`"`, `"`}, {"null", "null"},
	} {
		if got := typed(row.text).Any(); got != row.want {
			t.Errorf("%q: got %#v, want %#v", row.text, got, row.want)
		}
	}
}
