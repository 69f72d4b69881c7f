package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab"
)

// hubJSON reads a path of the hub as an administrator. Unlike the CLI it costs next to no CPU time.
func (s *shop) hubJSON(path string, into any) error {
	code, body, err := ask(s.admin, http.MethodGet, s.hub.url()+path, "")
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("%s: %d %s", path, code, body)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(body), into)
}

// hubVerdict returns the verdict as the hub's views show it now.
func (s *shop) hubVerdict() (api.SiteTrade, error) {
	site, err := s.atHub()
	if t := site.Status.Verdict(time.Now()); err == nil && t != nil {
		return *t, nil
	}
	return api.SiteTrade{}, errors.Join(errors.New("the hub has no verdict"), err)
}

// awaitHubVerdict waits for a verdict with a text. The cause of an old verdict does not count.
func (s *shop) awaitHubVerdict(state wire.TradeState, cause, text string) {
	s.t.Helper()
	began := time.Now()
	eventually(s.t, 3*time.Minute, fmt.Sprintf("the verdict %s %s at the hub", state, cause), func() error {
		t, err := s.hubVerdict()
		if err == nil && (t.State != state || (t.Current() && t.Cause != cause) || !strings.Contains(t.Text, text)) {
			return fmt.Errorf("it is %s: %s", t.Cause, t.Line(time.Now()))
		} else if err == nil {
			s.logf("after %s the hub says: %s", time.Since(began).Round(time.Second), t.Line(time.Now()))
		}
		return err
	})
}

var markup = regexp.MustCompile(`(?s)<style>.*</style>|<[^>]*>`)

// awaitVerdict waits until the hub, its CLI and its dashboard, and a node's status and page all give one verdict.
func (s *shop) awaitVerdict(on *lab.Node, state wire.TradeState, cause, text string) {
	s.t.Helper()
	s.awaitHubVerdict(state, cause, text)
	words := map[wire.TradeState]struct{ status, page, answer, health string }{
		wire.CanTrade:    {"OK: ", "Can we trade? Yes The", "yes", "healthy changing back"},
		wire.AtRisk:      {"DEGRADED: ", "Can we trade? Yes, but at risk", "risk", "short failing"},
		wire.CannotTrade: {"DEGRADED: ", "Can we trade? No ", "no", "failing"},
	}[state]
	eventually(s.t, 2*time.Minute, "every view saying "+state.Words(), func() error {
		var problems []error
		want := func(view, got string, err error, parts ...string) {
			if err != nil || !mentions(got, parts...) {
				problems = append(problems, fmt.Errorf("%s lacks %q: %s: %w", view, parts, got, err))
			}
		}
		var detail struct {
			Health string
			Trade  struct{ Answer, Because string }
		}
		err := s.hubJSON("/ui/api/sites/"+shopName, &detail)
		want("the dashboard", detail.Trade.Answer+": "+strings.ToLower(detail.Trade.Because), err, words.answer+": ", text)
		want("the dashboard's colours", words.health, err, detail.Health)
		html, err := readPage(s.site, on)
		want("the shop's page", strings.Join(strings.Fields(markup.ReplaceAllString(html, " ")), " "), err, words.page)
		out, err := on.Exec(s.t.Context(), "atoll", "status")
		want("atoll status", out, err, words.status, "site: "+state.Words()+": ", text)
		out, err = s.hub.ask("fleet", "site", "show", shopName)
		want("site show", out, err, "Verdict: "+state.Words()+": ", text)
		out, err = s.hub.ask("fleet", "status")
		want("fleet status", out, err, "1 "+state.Words())
		if state != wire.CanTrade {
			out, err = s.hub.ask("fleet", "why", shopName)
			want("why", out, err, "Verdict: "+state.Words()+": ", "Try: ")
			out, err = s.hub.ask("fleet", "site", "list")
			want("site list", out, err, state.Words()+": ")
		}
		return errors.Join(problems...)
	})
}

// wantRefusals fails unless the till's last sale was refused.
func (s *shop) wantRefusals() {
	s.t.Helper()
	if last, _ := s.sales.streak(); last.err == nil {
		s.t.Fatalf("the verdict is that the shop cannot trade, but sale %d was acknowledged", last.number)
	}
}

// readyTillRefusesSales releases a till that passes its probes and sells nothing. The shop rolls it back.
func (s *shop) readyTillRefusesSales() {
	s.awaitSteady()
	release := s.pushTill("2-wrong")
	eventually(s.t, 3*time.Minute, "refused sales", func() error {
		if last, length := s.sales.streak(); last.err == nil || length < 3*time.Second {
			return errors.New("the till sells")
		}
		return nil
	})
	s.awaitHubVerdict(wire.CannotTrade, "CheckFailed", "status 500")
	s.awaitShown(shopName, `till +rolledBack .*could not trade after this release: .*check sale fails.*status 500`)
	s.awaitSelling()
	s.hubSays(release+` +Halted +1/1 +1 +0 +1`, "fleet", "rollout", "list")
	s.hub.atoll("fleet", "rollout", "undo", "--reason", "sales fail", "--to", s.release, release)
	s.release = s.pushTill("1")
}

// databaseNodeDiesOffline cuts the uplink, lets the database's node die, and replaces it with a blank machine.
func (s *shop) databaseNodeDiesOffline() {
	dead, began := s.databaseNode(s.nodes[0]), time.Now()
	noError(s.t, s.site.CutWAN())
	s.kill(dead)
	s.awaitSelling()
	s.logf("the database's node died: no sales for %v", s.sales.outages(began))
	awaitPage(s.t, s.site, s.others(dead)[0], "Can we trade? Yes, but at risk", dead.Hostname()+" No answer")
	s.replace(dead)
	s.awaitHubVerdict(wire.TradeUnknown, "", "")
	expectMatch(s.t, s.hub.atoll("fleet", "site", "show", shopName), `Verdict: unknown for \S+; before that: `)
	noError(s.t, s.site.HealWAN())
	s.awaitWhole()
	s.awaitHubVerdict(wire.CanTrade, "", "its trade check passes")
	s.wantAllSales()
}

// twoServersDie switches off the database's node and another, and recovers the shop from the hub without losing a sale.
func (s *shop) twoServersDie() {
	survivor, admin := s.others(s.databaseNode(s.nodes[0]))[0], s.rescuer("recover")
	s.kill(s.others(survivor)...)
	text := "no quorum: only " + survivor.Hostname() + " runs"
	s.awaitVerdict(survivor, wire.CannotTrade, wire.CauseNoQuorum, text)
	s.wantRefusals()
	s.awaitShown(shopName, "Apps as last reported:")
	if alert := s.hook.await("firing", "CannotTrade", text); !strings.Contains(alert.Text, "atoll fleet site recover "+shopName) {
		s.t.Errorf("the alert names no remedy:\n%s", alert.Text)
	}

	// A scheduled backup may be under way when the servers die. The survivor has no record of that backup, so the
	// command takes it for newer and needs a choice.
	s.wantText(s.siteRecover(admin, "--yes", "--use", "copy"), "in touch with a quorum until at least", shopName+" trades")
	s.awaitSelling()
	s.wantAllSales()
	s.awaitVerdict(survivor, wire.AtRisk, "ServersMissing", "1 of 3 servers works")
	s.hook.await("resolved", "CannotTrade", text)
	s.hook.await("firing", "TradeAtRisk", "1 of 3 servers works")
	s.regrow(survivor)
}
